/* The last events beside each view, and the incidents and events of one topic or broker in its own view. */
import { $, clock, duration, link, make, number, role } from "./parts.js";

/* Events of one kind within this time are one entry: a cold start registers thousands of brokers. */
const GROUP_MS = 10000, GROUPS = 60, LINES_OF_GROUP = 3;
/* The server drops older events of a kind. */
const KEPT_EVENTS = 200;
const FULL_TIME = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "long" });

/* Newest first. */
let lastEvents = [];

export function showEvents(events) {
  lastEvents = events;
  const isCut = group => {
    const ofKind = events.filter(event => event.kind === group[0].kind);
    return ofKind.length >= KEPT_EVENTS && group.includes(ofKind.at(-1));
  };
  const shown = grouped(events).filter((group, at) => at < GROUPS || group[0].kind === "outage");
  $("events").replaceChildren(...shown.map(group => eventItem(group, isCut(group))));
}

export const eventsOfTopic = name => ownEvents(event => event.topics?.includes(name));
export const eventsOfBroker = name => ownEvents(event => event.brokers?.includes(name) ?? event.fields.broker === name);

/* Incidents have a list of their own, which the server keeps for a day. */
function ownEvents(isOwn) {
  const item = event => make("li", {}, make("time", {}, FULL_TIME.format(event.time)),
    make("span", { class: event.isWarning ? "bad" : null }, event.message), make("p", {}, describe(event)));
  const items = lastEvents.filter(event => event.kind !== "outage" && isOwn(event)).map(item);
  return [make("h3", {}, "Events"), items.length > 0 && make("ol", { class: "events" }, items),
    make("div", { class: "more quiet" }, "The log has older events, and those before the server's start.")];
}

export function incidentList(incidents) {
  const item = incident => {
    const { began, ended, brokerName, brokerAddr, count } = incident;
    const length = `${incident.mayBeLonger ? "at least " : ""}${duration(((ended ?? Date.now()) - began) / 1000)}`;
    const place = brokerAddr ?? (brokerName && link("broker", brokerName));
    return make("li", {}, make("time", {}, FULL_TIME.format(began)),
      make("span", { class: incident.isProblem && ended == null && "bad" }, incident.code, ended == null ? `, open for ${length}` : `, for ${length}`),
      make("p", {}, place && [place, ": "], incident.why, count && ` (${number(count)} counted)`));
  };
  return [make("h3", {}, "Incidents"), incidents.length > 0
    ? make("ol", { class: "events incidents" }, incidents.map(item)) : make("div", { class: "more quiet" }, "None within a day")];
}

function grouped(events) {
  const groups = [], open = new Map();
  for (const event of events) {
    const kind = JSON.stringify([event.message, event.fields.reason, event.fields.request, event.fields.check]), group = open.get(kind);
    if (group && group.at(-1).time - event.time < GROUP_MS) {
      group.push(event);
    } else {
      groups.push([event]);
      open.set(kind, groups.at(-1));
    }
  }
  return groups;
}

function eventItem(group, isCut) {
  const [first] = group, more = group.length - LINES_OF_GROUP;
  return make("li", {},
    make("time", { title: FULL_TIME.format(first.time) }, clock(first.time)),
    make("span", { class: first.isWarning ? "bad" : null }, first.message),
    group.slice(0, LINES_OF_GROUP).map(event => make("p", {}, describe(event))),
    more > 0 ? make("p", {}, `and ${isCut ? "at least " : ""}${number(more)} more`) : null);
}

function describeSubjects({ fields, brokers = [] }) {
  const topics = [fields.topics, fields.unnamed && `${number(fields.unnamed)} whose names are left out`].filter(Boolean);
  const queues = [fields.old, fields.new].filter(Boolean).join(" → ");
  const detail = fields.why ?? (fields.outage ? `after ${fields.outage}` : fields.count ?? queues);
  const subjects = [topics.join(", and "), brokers.length > 0 && [topics.length > 0 && " at ", brokers.length > 1 ? fields.broker : link("broker", brokers[0])]];
  const hasSubjects = topics.length + brokers.length > 0;
  return [fields.check, fields.check && hasSubjects && " ", subjects, detail && [(fields.check || hasSubjects) && ": ", detail]];
}

function describe(event) {
  const { message, fields } = event;
  if (message.startsWith("topics ") || event.kind === "outage") return describeSubjects(event);
  const name = () => link("broker", fields.broker);
  const broker = () => [name(), ` (${role(fields.id)}) at ${fields.addr} in ${fields.cluster}`];
  const sender = fields.account ? `${fields.peer} (account ${fields.account})` : fields.peer;
  switch (message) {
    case "broker registered": return broker();
    case "broker removed": return [broker(), `: ${fields.reason}`];
    case "connection closed": return `${fields.peer}: ${fields.why}`;
    case "broker drained": case "broker undrained": return [name(), fields.summary.slice(fields.broker.length)];
    case "master elected": case "master elected outside the sync-state set":
      return `${fields.broker}: broker ${fields.master}, epoch ${fields.epoch}`;
    case "change made": return `${fields.request} ${fields.subject} by ${sender}`;
    case "request refused": return `${fields.reason}: ${fields.request} ${fields.subject} by ${sender}`;
    default: return Object.entries(fields).map(([field, value]) => `${field} ${value}`).join(", ");
  }
}
