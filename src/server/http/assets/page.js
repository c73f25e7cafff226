/* Shows the view that the address names, and refreshes the page. */
/** @import { Address } from "./address.js" */
/** @import { Status } from "./json.d.ts" */
/** @import { Sources } from "./tables.js" */
import { hashOf, isCheck, parse } from "./address.js";
import { $, make } from "./dom.js";
import { showEvents } from "./events.js";
import { show } from "./patch.js";
import { focusRow, hasPlace, limitOf, restorePlace, savePlace, scrollToView, setLimit } from "./place.js";
import { RequestError, get, sentenceOf } from "./requests.js";
import { showSilence, showState, showStatus } from "./summary.js";
import { VIEWS } from "./views.js";

const REFRESH_MS = 5000;
/** Data of this age is marked, without waiting for a request to time out. */
const STALE_MS = 2 * REFRESH_MS;
/** A search begins after this pause in typing. */
const TYPING_MS = 250;
/** The links that a controller without a NameServer has, beside its own. */
const COMMON_LINKS = ["status", "settings", "metrics", "readyz"];

const searchBox = /** @type {HTMLInputElement} */ ($("search"));

/**
 * When each part of the page got its data, and whether a refresh has failed since.
 * @type {Map<"status" | "view", { time: number, hasFailed: boolean }>}
 */
const arrivals = new Map();
/** @type {Status | undefined} */
let status;
/** The address whose content is in the view, unless that is a message. @type {Address | undefined} */
let shown;
/** The counts of the filters of the list that is shown. @type {Record<string, string>} */
let counts = {};
/** Cancels the view's requests that are planned or in flight. @type {AbortController | undefined} */
let loading;
let shouldRestorePlace = hasPlace();
/** A tab or filter must not move away under the pointer. */
let wasToolClicked = false;
/** The row that gets the focus once the view is loaded. @type {{ control: Element, list: Element, index: number } | undefined} */
let nextFocus;
let isRefreshing = false, refreshTimer = 0;

/** @returns {Address} */
function here() {
  const address = parse(location.hash), { name, part } = address;
  const view = Object.hasOwn(VIEWS, name) ? VIEWS[name] : undefined;
  if (!view || view.list && !part) return { name: view?.list ?? (status?.isControllerAlone ? "controller" : "brokers"), part: "", search: "" };
  const isPartKnown = view.list || Object.hasOwn(view.filters ?? {}, part) || view.hasChecks && isCheck(part);
  return isPartKnown ? address : { ...address, part: "" };
}

const isShown = () => shown != null && hashOf(shown) === hashOf(here());

function showTools() {
  const address = here(), view = VIEWS[address.name], list = view.list ?? address.name;
  for (const tab of $("tools").querySelectorAll("a")) tab.ariaCurrent = tab.hash === `#${list}` ? "page" : null;
  searchBox.ariaLabel = `Search ${list}`;
  searchBox.placeholder = `Search ${list} ( / )`;
  show($("filters"), Object.entries(view.filters ?? {}).map(([part, title]) => make("a", {
    "href": hashOf({ ...address, part }), "data-key": title, "data-count": counts[part || "all"] ?? "", "aria-current": part === address.part && "true",
  }, title)));
}

/** Shows only the links to what this server has. @param {Status} status */
function showLinks({ controller, isControllerAlone }) {
  for (const link of document.querySelectorAll("#tools a, footer a")) {
    const name = link.getAttribute("href")?.replace("#", "") ?? "";
    link.toggleAttribute("hidden", name.startsWith("controller") ? !controller : isControllerAlone && !COMMON_LINKS.includes(name));
  }
}

function showAge() {
  // A hidden tab refreshes only its status, and as seldom as the browser likes.
  const old = [...arrivals.values()].filter(({ time, hasFailed }) => hasFailed || !document.hidden && Date.now() - time > STALE_MS);
  showState(status, old.length > 0 ? Math.min(...old.map(({ time }) => time)) : undefined);
}

/** @param {"status" | "view"} part */
const noteArrival = part => arrivals.set(part, { time: Date.now(), hasFailed: false });
/** @param {"status" | "view"} part */
const noteFailure = part => arrivals.set(part, { time: arrivals.get(part)?.time ?? Date.now(), hasFailed: true });

/** @type {(text: string, tone: string) => void} */
function showMessage(text, tone) {
  shown = undefined;
  arrivals.delete("view");
  show($("view"), make("p", { class: tone, role: "status" }, text));
}

/** Cancels the outdated requests, and shows that others follow. */
function beginLoading() {
  loading?.abort();
  loading = undefined;
  const { name, part } = here();
  if (shown?.name !== name) counts = {};
  if (shown?.name !== name || shown.part !== part) showMessage("Loading…", "quiet");
  $("tables").ariaBusy = "true";
  showTools();
}

async function loadView(delayMs = 0) {
  if (!status) return;
  const own = new AbortController(), { signal } = own;
  loading = own;
  if (delayMs) await new Promise(resolve => setTimeout(resolve, delayMs));
  if (signal.aborted) return;
  const address = here(), view = VIEWS[address.name];
  /** @type {Sources} */
  const sources = {
    status,
    get: (path, query) => get(path, query, signal),
    getRows: (path, query) => get(path, { ...query, limit: limitOf(path) }, signal),
  };
  try {
    const result = await view.load(address, sources);
    if (signal.aborted) return;
    [shown, counts] = [address, result.counts ?? {}];
    show($("view"), result.content);
    noteArrival("view");
  } catch (error) {
    if (signal.aborted) return;
    own.abort();
    const reason = error instanceof RequestError && view.refusals?.[error.status ?? 0] || sentenceOf(error);
    // The last data is the best that there is.
    if (isShown()) noteFailure("view");
    else showMessage(`This view cannot be shown. ${reason}`, "bad");
  }
  loading = undefined;
  $("tables").ariaBusy = null;
  showTools();
  showAge();
  if (shouldRestorePlace) restorePlace();
  shouldRestorePlace = false;
  moveFocus();
}

/** Leaves the focus alone if the user has moved it meanwhile. */
function moveFocus() {
  const focused = document.activeElement;
  if (nextFocus && (focused === nextFocus.control || focused === document.body)) focusRow(nextFocus.list, nextFocus.index);
  nextFocus = undefined;
}

/** Never waits for the view, so that a slow list cannot hold back the verdict. */
async function refresh() {
  if (isRefreshing) return;
  isRefreshing = true;
  clearTimeout(refreshTimer);
  try {
    const isFirst = !status;
    status = await get("status");
    showLinks(status);
    showStatus(status);
    showEvents(status.events);
    noteArrival("status");
    if (isFirst && location.hash && !shouldRestorePlace) scrollToView();
    if (!loading && !document.hidden) loadView();
  } catch (error) {
    noteFailure("status");
    showSilence(sentenceOf(error));
  }
  showAge();
  isRefreshing = false;
  refreshTimer = setTimeout(refresh, REFRESH_MS);
}

function followAddress() {
  const { name, search } = here(), field = document.getElementById("field");
  searchBox.value = VIEWS[name].list ? "" : search;
  if (field instanceof HTMLInputElement) field.value = search;
  beginLoading();
  loadView();
}

addEventListener("hashchange", () => {
  shouldRestorePlace = hasPlace();
  followAddress();
  if (!shouldRestorePlace && !wasToolClicked) scrollToView();
  wasToolClicked = false;
});

addEventListener("input", ({ target }) => {
  if (!(target instanceof HTMLInputElement)) return;
  const address = here(), search = target.value.trim(), { list } = VIEWS[address.name];
  if (target === searchBox && list) {
    if (!search) return;
    history.pushState(null, "", hashOf({ name: list, part: "", search }));
  } else {
    if (search === address.search) return;
    history.replaceState(null, "", hashOf({ ...address, search }));
  }
  shouldRestorePlace = false;
  beginLoading();
  loadView(TYPING_MS);
});

addEventListener("click", ({ target, ctrlKey, metaKey, shiftKey }) => {
  const control = target instanceof Element && target.closest("a[href^='#'], button");
  if (control instanceof HTMLButtonElement) {
    setLimit(control.dataset.table ?? "", Number(control.value));
    nextFocus = { control, list: control.parentElement?.parentElement ?? $("view"), index: Number(control.dataset.shown) };
    beginLoading();
    loadView();
  } else if (control instanceof HTMLAnchorElement && !(ctrlKey || metaKey || shiftKey)) {
    const isTool = control.closest("nav") != null;
    if (isShown()) savePlace(control);
    nextFocus = control.matches(".show") ? { control, list: $("view"), index: 0 } : undefined;
    // A link to the present address causes no other event.
    if (control.hash !== location.hash) {
      wasToolClicked = isTool;
    } else if (!isTool) {
      scrollToView();
      moveFocus();
    }
  }
});

addEventListener("scrollend", () => {
  if (isShown() && !shouldRestorePlace) savePlace();
});

addEventListener("keydown", event => {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    searchBox.focus();
  }
});

document.addEventListener("visibilitychange", () => {
  showAge();
  refresh();
});

setInterval(showAge, 1000);
followAddress();
refresh();
