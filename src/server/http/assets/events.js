/* The last events beside each view, and the incidents and events of one topic or broker in its own view. */
/** @import { Content } from "./dom.js" */
/** @import { Incident, LogEvent } from "./json.d.ts" */
import { $, address, link, make, section, timed } from "./dom.js";
import { clock, duration, fullTime, number, role } from "./formats.js";
import { show } from "./patch.js";
import { limitOf } from "./place.js";
import { footer } from "./tables.js";

/** Events of one kind within this time are one entry: a cold start registers thousands of brokers. */
const GROUP_MS = 10_000;
const GROUPS = 60, LINES_OF_GROUP = 3;
/** The server drops older events of a kind. */
const KEPT_EVENTS = 200;
/** A shorter incident has its length in seconds, as in the log. */
const EXACT_SECONDS = 600;
/** The view of a topic or broker begins with so many incidents, and as many events. */
const OWN_ITEMS = 5;

/** @param {LogEvent[]} events Newest first. */
export function showEvents(events) {
  const byKind = Map.groupBy(events, event => event.kind);
  /** @param {LogEvent[]} group */
  const isCut = group => {
    const ofKind = byKind.get(group[0].kind) ?? [];
    return ofKind.length >= KEPT_EVENTS && group.includes(ofKind[ofKind.length - 1]);
  };
  const shown = grouped(events).filter((group, index) => index < GROUPS || group[0].kind === "outage");
  show($("events"), shown.map(group => groupItem(group, isCut(group))));
}

/**
 * @template Item
 * @param {string} id
 * @param {string} title
 * @param {Item[]} items
 * @param {(item: Item) => Element} draw
 * @param {string} empty
 */
function listSection(id, title, items, draw, empty) {
  const shown = items.slice(0, limitOf(id, OWN_ITEMS));
  return section(id, title, shown.length > 0 && make("ol", { class: "events" }, shown.map(draw)),
    (shown.length === 0 || items.length > OWN_ITEMS) && footer(id, shown.length, { total: items.length }, empty));
}

/** Leaves out the events of incidents, which have their own section. @param {LogEvent[]} events */
export function eventSection(events) {
  const item = (/** @type {LogEvent} */ event) => make("li", { "data-key": `${event.time} ${event.message}` },
    make("time", {}, fullTime(event.time)), make("span", { class: event.isWarning && "bad" }, event.message), make("p", {}, describe(event)));
  return listSection("own-events", "Events", events.filter(event => event.kind !== "outage"), item,
    "None among the server's last events, apart from its incidents. The log has the older ones.");
}

/** @param {Incident[]} incidents */
export const incidentSection = (incidents = []) => listSection("incidents", "Incidents", incidents, incidentItem, "None within a day");

/** @param {Incident} incident */
function incidentItem({ code, isProblem, why, began, ended, mayBeLonger, brokerName, brokerAddr, count }) {
  const seconds = Math.round(((ended ?? Date.now()) - began) / 1000);
  const length = `${mayBeLonger ? "at least " : ""}${seconds < EXACT_SECONDS ? `${Math.max(seconds, 0)} s` : duration(seconds)}`;
  const place = address(brokerAddr) ?? (brokerName && link("broker", brokerName));
  return make("li", { "data-key": `${began} ${code} ${brokerAddr}` }, make("time", {}, fullTime(began)),
    make("span", { class: ended == null && (isProblem ? "bad" : "warn") }, code,
      ended == null ? timed(`, open for ${length}`, `, open at ${clock(Date.now())}`) : `, for ${length}`),
    make("p", {}, place && [place, ": "], why, count != null && ` (${number(count)} counted)`));
}

/** @param {LogEvent[]} events */
function grouped(events) {
  /** @type {LogEvent[][]} */
  const groups = [];
  /** @type {Map<string, LogEvent[]>} */
  const open = new Map();
  for (const event of events) {
    const kind = JSON.stringify([event.message, event.fields.reason, event.fields.request, event.fields.check]);
    let group = open.get(kind);
    if (!group || group[group.length - 1].time - event.time >= GROUP_MS) {
      group = [];
      groups.push(group);
      open.set(kind, group);
    }
    group.push(event);
  }
  return groups;
}

/** @type {(group: LogEvent[], isCut: boolean) => Element} */
function groupItem(group, isCut) {
  const [first] = group, more = group.length - LINES_OF_GROUP;
  return make("li", { "data-key": `${first.time} ${first.message}` },
    make("time", { title: fullTime(first.time) }, clock(first.time)),
    make("span", { class: first.isWarning && "bad" }, first.message),
    group.slice(0, LINES_OF_GROUP).map(event => make("p", {}, describe(event))),
    more > 0 && make("p", {}, `and ${isCut ? "at least " : ""}${number(more)} more`));
}

/** @param {LogEvent} event */
function describeSubjects({ fields, brokers = [] }) {
  const topics = [fields.topics, fields.unnamed && `${number(Number(fields.unnamed))} whose names are left out`].filter(Boolean);
  const queues = [fields.old, fields.new].filter(Boolean).join(" → ");
  const detail = fields.why ?? (fields.outage ? `after ${fields.outage}` : fields.count ?? queues);
  const subjects = [topics.join(", and "), brokers.length > 0 && [topics.length > 0 && " at ", brokers.length > 1 ? fields.broker : link("broker", brokers[0])]];
  const hasSubjects = topics.length + brokers.length > 0;
  return [fields.check, fields.check && hasSubjects && " ", subjects, detail && [(fields.check || hasSubjects) && ": ", detail]];
}

/** @type {(event: LogEvent) => Content} */
function describe(event) {
  const { message, fields } = event;
  if (message.startsWith("topics ") || event.kind === "outage") return describeSubjects(event);
  const broker = () => [link("broker", fields.broker), ` (${role(fields.id)}) at `, address(fields.addr), ` in ${fields.cluster}`];
  const sender = fields.account ? `${fields.peer} (account ${fields.account})` : fields.peer;
  switch (message) {
    case "broker registered": return broker();
    case "broker removed": return [broker(), `: ${fields.reason}`];
    case "connection closed": return `${fields.peer}: ${fields.why}`;
    case "broker drained": case "broker undrained": return [link("broker", fields.broker), fields.summary.slice(fields.broker.length)];
    case "master elected": case "master elected outside the sync-state set":
      return `${fields.broker}: broker ${fields.master}, epoch ${fields.epoch}`;
    case "change made": return `${fields.request} ${fields.subject} by ${sender}`;
    case "request refused": return `${fields.reason}: ${fields.request} ${fields.subject} by ${sender}`;
    default: return Object.entries(fields).map(([field, value]) => `${field} ${value}`).join(", ");
  }
}
