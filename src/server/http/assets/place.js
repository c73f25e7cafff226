/* Keeps the user's place in a view in the browser's history: the length of its tables, the position and the focus. */
import { $ } from "./dom.js";

/**
 * @typedef {object} Place
 * @property {Record<string, number>} [limits] The rows of each table for which more were requested.
 * @property {number} [top] The position of the tables in the window. The verdict above them changes its height.
 * @property {{ key: string, href: string, top: number }} [row] The row by whose link the user has left.
 */

const ROWS = 50;

history.scrollRestoration = "manual";

/** @returns {Place} */
const current = () => history.state ?? {};
/** @param {Place} change */
const update = change => history.replaceState({ ...current(), ...change }, "");
/** @param {Element} element */
const topOf = element => element.getBoundingClientRect().top;

/** @type {(table: string, initial?: number) => number} */
export const limitOf = (table, initial = ROWS) => current().limits?.[table] ?? initial;

/** @type {(table: string, limit: number) => void} */
export const setLimit = (table, limit) => update({ limits: { ...current().limits, [table]: limit } });

export const hasPlace = () => current().top != null;

/** @param {HTMLAnchorElement} [link] */
export function savePlace(link) {
  const row = link?.closest("tr");
  update({ top: topOf($("tables")), row: link && row ? { key: row.dataset.key ?? "", href: link.href, top: topOf(row) } : undefined });
}

/** Follows the row if others have come or gone above it. */
export function restorePlace() {
  const { top = 0, row } = current();
  const isOwn = (/** @type {HTMLAnchorElement} */ link) => link.href === row?.href && link.closest("tr")?.dataset.key === row.key;
  const link = [...$("view").querySelectorAll("a")].find(isOwn);
  scrollBy(0, link && row ? topOf(link.closest("tr") ?? link) - row.top : topOf($("tables")) - top);
  link?.focus({ preventScroll: true });
}

/** The problems and numbers can fill the first screen. */
export function scrollToView() {
  const top = topOf($("tables"));
  if (top < 0 || top > innerHeight / 2) $("tables").scrollIntoView();
}

/**
 * Lets the keyboard go on at a row, after a control that has disappeared or that is far away.
 * @type {(list: Element, index: number) => void}
 */
export function focusRow(list, index) {
  const row = list.querySelectorAll("tbody tr, .events li")[index];
  if (row instanceof HTMLElement) row.focus({ preventScroll: true });
}
