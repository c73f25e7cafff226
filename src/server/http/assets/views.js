/* The lists, and the views of one broker, topic or client. Each returns its elements, and a list fills in the
   `counts` of its filters. */
import { eventsOfBroker, eventsOfTopic, incidentList } from "./events.js";
import { clock, count, duration, get, link, make, number, rate, role } from "./parts.js";

const ago = seconds => seconds < 1 ? "now" : `${duration(seconds)} ago`;
const since = time => duration((Date.now() - time) / 1000);
const word = text => make("bdi", { class: "word" }, text);
const tag = (text, kind = "") => [" ", make("span", { class: `tag ${kind}` }, text)];
const note = (...text) => make("small", {}, text);
/* Takes the place of columns that a phone has no room for. */
const narrowNote = (...text) => make("small", { class: "narrow-only" }, text);
const heading = (kind, name) => make("h2", {}, make("span", { class: "quiet" }, `${kind} `), make("bdi", {}, name));
const joined = items => items.flatMap((item, at) => at ? [", ", item] : [item]);

/* A column is [title, cell of a row, classes]. `pager` knows how many rows each table shows. */
function table(pager, id, columns, { rows, total = rows.length, isEstimate }, empty, isWrong = () => false) {
  const cells = (kind, content) => columns.map(column => make(kind, { class: column[2] }, content(column)));
  const line = row => make("tr", { class: isWrong(row) && "wrong" }, cells("td", ([, cell]) => cell(row)));
  return [
    rows.length > 0 && make("table", { "data-table": id },
      make("thead", {}, make("tr", {}, cells("th", ([title]) => title))), make("tbody", {}, rows.map(line))),
    make("div", { class: "more" },
      make("span", { class: "quiet" }, total ? `${number(rows.length)} of ${number(total)}` : empty),
      total > rows.length && make("button", { onclick: () => pager.showMore(id) }, "Show more"),
      isEstimate && make("span", { class: "warn" }, "An estimate: rare entries may be missing, and counts too low.")),
  ];
}

async function load(pager, path, key, parameters) {
  const page = await get(path, { ...parameters, limit: pager.limit(path) });
  return { ...page, rows: page[key] };
}

/* Brokers. */

function brokerState(row) {
  if (row.time != null) {
    const isMissing = row.health === "missing";
    return make("span", { class: isMissing ? "bad" : "quiet", title: new Date(row.time).toLocaleString() },
      isMissing ? `missing for ${since(row.time)}` : `left ${since(row.time)} ago`, note(row.reason));
  }
  const title = `missing in ${duration(row.secondsUntilExpiry)} unless it is heard of`;
  const heard = row.secondsSinceHeartbeat == null ? "unknown" : ago(row.secondsSinceHeartbeat);
  return make("span", { class: row.health === "late" && "warn", title }, heard);
}

const source = row => row.isConfirmed === false
  ? make("span", { class: "warn" }, row.source, note(row.source === "registered" ? "connection lost" : "unconfirmed"))
  : make("span", { class: "quiet" }, row.source);
/* A phone shows the source only if it is unusual. */
const lastHeard = row => [brokerState(row), row.isConfirmed === false && narrowNote(source(row))];

const DRAINS = { readonly: "drained", hide: "hidden" };
const advertised = row => Object.entries(row.advertisedAddrs ?? {});
const brokerTags = row => [tag(role(row.brokerId)), row.health === "no_master" && tag("no master", "bad"),
  row.health === "silent" && tag("silent", "bad"),
  row.drain && tag(DRAINS[row.drain], "warn"), advertised(row).some(([, address]) => address == null) && tag("not mapped", "warn")];
const viewNotes = row => advertised(row).map(([view, address]) => note(`view ${view}: `, address ?? make("span", { class: "warn" }, "no rule")));

const BROKER_COLUMNS = [
  ["Broker", row => [link("broker", row.brokerName), brokerTags(row), narrowNote(row.brokerAddr)]],
  ["Address", row => word(row.brokerAddr), "wide-only"],
  ["Cluster", row => word(row.cluster), "wide-only"],
  ["Release", row => word(row.release ?? ""), "wide-only"],
  ["Source", source, "whole wide-only"],
  ["Last heard", lastHeard, "number"],
];
const isMissing = row => row.health === "missing";

async function brokers({ part, search }, pager, counts) {
  const page = await load(pager, "brokers", "brokers", { search, health: part || "all", counts: true });
  Object.assign(counts, page.counts);
  return table(pager, "brokers", BROKER_COLUMNS, page, search || part ? "Nothing found" : "No broker has registered yet", isMissing);
}

const MEMBER_COLUMNS = [
  ["Address", row => [word(row.brokerAddr), brokerTags(row), row.haServerAddr && note("HA ", row.haServerAddr),
    viewNotes(row), row.zoneName && note("zone ", row.zoneName), narrowNote(row.cluster, " ", row.release)]],
  ["Cluster", row => word(row.cluster), "wide-only"],
  ["Release", row => [word(row.release ?? ""), row.dataVersion && note(`data version ${row.dataVersion.counter}`)], "wide-only"],
  ["Source", source, "whole wide-only"],
  ["Last heard", lastHeard, "number"],
];

async function broker({ part: name, search }, pager) {
  const [members, own] = await Promise.all([
    load(pager, "brokers", "brokers", { name, health: "all" }),
    load(pager, "topics", "topics", { broker: name, search, health: "all" })]);
  members.rows.sort((a, b) => a.brokerId - b.brokerId);
  return [
    heading("Broker", name),
    table(pager, "brokers", MEMBER_COLUMNS, members, "No broker of this name has been here within a day", isMissing),
    incidentList(members.incidents),
    make("h3", {}, "Topics"),
    table(pager, "topics", TOPIC_COLUMNS, own, "None", isBrokenTopic),
    eventsOfBroker(name),
  ];
}

/* Topics. */

function topicState(row) {
  switch (row.health) {
    case "lost": return note(make("span", { class: "bad" }, `lost at ${clock(row.time)}`), " with ", link("broker", row.lastBrokerName));
    case "removed": return row.lastBrokerName == null
      ? note(`deleted at ${clock(row.time)}`, row.deletedBy && ` by ${row.deletedBy}`)
      : note(`removed from `, link("broker", row.lastBrokerName), ` at ${clock(row.time)}`);
    case "unwritable": return note(make("span", { class: "bad" }, "no writable queue"));
  }
}

const ifRouted = field => row => row.time == null ? number(row[field]) : "–";
const TOPIC_COLUMNS = [
  ["Topic", row => [link("topic", row.topic), topicState(row)]],
  ["Brokers", ifRouted("brokers"), "number"],
  ["Read queues", ifRouted("readQueues"), "number wide-only"],
  ["Writable queues", ifRouted("writableQueues"), "number"],
];
const isBrokenTopic = row => ["lost", "unwritable"].includes(row.health);

const clientLink = row => row.address == null ? "other clients" : link("client", row.address);
const REQUESTS = ["Requests", row => number(row.requests), "number"];
const LAST_REQUEST = ["Last", row => ago(row.secondsSinceRequest), "number wide-only"];

function askers({ busiestClients, clients }) {
  const byAddress = new Map(busiestClients.map(row => [row.address, row])), more = clients - busiestClients.length;
  return clients > 0 && note("by ", joined([...byAddress.values()].map(clientLink)), more > 0 && ` and ${number(more)} more`);
}

async function topics({ part, search }, pager, counts) {
  const question = search && make("p", {}, "Why has ", link("topic", search), " no route?");
  const [page, asked] = await Promise.all([
    load(pager, "topics", "topics", { search, health: part && part !== "asked" ? part : "all", counts: true }),
    load(pager, "absent-topics", "topics", { search })]);
  Object.assign(counts, page.counts, { asked: asked.total });
  if (part === "asked") {
    const columns = [["Topic without a route", row => [link("topic", row.topic), askers(row)]], REQUESTS, LAST_REQUEST];
    return table(pager, "absent-topics", columns, asked, search ? "Nothing found" : "No client has asked for an absent topic within ten minutes");
  }
  return [table(pager, "topics", TOPIC_COLUMNS, page, search || part ? "Nothing found" : "No broker has registered a topic yet", isBrokenTopic),
    !page.total && !part && question];
}

const OBSTACLES = { hidden: "hidden", drained: "drained", no_master: "no master", read_only: "read-only", no_write_queues: "no write queues",
  silent: "silent", not_chosen: "not chosen by producers", unmapped: "not in the static mapping", too_few_queues: "too few queues",
  missing_topic: "master lacks the topic" };
const addresses = row => Object.entries(row.brokerAddrs).map(([id, address]) => make("div", {}, word(address), tag(role(id))));
const QUEUE_COLUMNS = [
  ["Broker", row => [link("broker", row.brokerName), row.obstacle && tag(OBSTACLES[row.obstacle], "bad"),
    row.isInZone === false && tag("not in the zone", "bad"), row.zoneName && note("zone ", row.zoneName)]],
  ["Addresses", addresses, "wide-only"],
  ["Read", row => row.perm & 4 && row.obstacle !== "hidden" ? number(row.readQueues) : "no", "number"],
  ["Write", row => row.obstacle && row.obstacle !== "too_few_queues" ? "no" : number(row.writeQueues), "number"],
];

async function topic({ part: name, search: zone }, pager) {
  const [why, readers] = await Promise.all([
    load(pager, "why", "queues", { topic: name, zone }), load(pager, "readers", "readers", { topic: name })]);
  const reasons = [
    ...(why.nearest.length ? [["Similar names: ", joined(why.nearest.map(other => link("topic", other)))]] : []),
    ...why.reasons];
  const readerColumns = [
    ["Client", row => [clientLink(row), narrowNote(program(row)),
      row.requestsWithoutRoute > 0 && note(make("span", { class: "bad" }, `got no route ${count(row.requestsWithoutRoute, "time")}`))]],
    ["Program", row => word(program(row)), "wide-only"], REQUESTS, LAST_REQUEST];
  return [
    heading("Topic", name),
    make("div", { class: why.verdict === "ok" ? "answer" : "answer wrong" }, make("b", {}, why.summary),
      reasons.length > 0 && make("ul", {}, reasons.map(reason => make("li", {}, reason)))),
    why.lastBrokerName != null && make("p", {}, "Its last broker was ", link("broker", why.lastBrokerName), `, ${since(why.time)} ago.`),
    incidentList(why.incidents),
    why.brokers > 0 && [make("h3", {}, "Queues"), table(pager, "why", QUEUE_COLUMNS, { ...why, total: why.brokers })],
    make("h3", {}, "Clients that ask for its route"),
    table(pager, "readers", readerColumns, readers, "None within ten minutes"),
    eventsOfTopic(name),
  ];
}

/* Clients. */

const program = row => row.address == null ? "" : `${row.language ?? "unknown"} ${row.release ?? `version ${row.version}`}`;
const SIGNATURE_FAULTS = { wrong: "wrong secret key", unknown_account: "unknown account", insufficient_role: "role too low" };
const TRANSPORTS = { tls: "TLS", mutual_tls: "mutual TLS" };
const account = row => row.account != null && [make("bdi", {}, row.account), row.signature !== "valid" && tag(SIGNATURE_FAULTS[row.signature] ?? "not verified")];
const CLIENT_COLUMNS = [
  ["Client", row => [clientLink(row), row.role === "broker" && tag("broker"), row.transport in TRANSPORTS && tag(TRANSPORTS[row.transport]), narrowNote(program(row), " ", account(row))]],
  ["Program", row => word(program(row)), "wide-only"],
  ["Account", account, "wide-only"],
  ["Connections", row => number(row.connections), "number"],
  ["Requests/s", row => rate(row.requestsPerSecond), "number"],
];

async function clients({ part, search }, pager, counts) {
  const page = await load(pager, "clients", "clients", { search, role: part, counts: true });
  Object.assign(counts, page.counts, { all: page.counts.broker + page.counts.client });
  return table(pager, "clients", CLIENT_COLUMNS, page, search || part ? "Nothing found" : "No request within ten minutes");
}

async function client({ part: address }, pager) {
  const [programs, absent, reads] = await Promise.all([
    load(pager, "clients", "clients", { address }),
    load(pager, "absent-topics", "topics", { address }), load(pager, "reads", "topics", { address })]);
  const name = ["Topic", row => link("topic", row.topic)];
  return [
    heading("Client", address),
    table(pager, "clients", [...CLIENT_COLUMNS, LAST_REQUEST], programs, "No request from this address within ten minutes"),
    absent.total > 0 && [make("h3", {}, `Asks for ${count(absent.total, "topic")} without a route`),
      table(pager, "absent-topics", [name, REQUESTS], absent, "", () => true)],
    make("h3", {}, "Reads these routes"),
    table(pager, "reads", [name, REQUESTS], reads, "None within ten minutes"),
  ];
}

/* The controller. */

const GROUP_HEALTH = { unknown_epoch: "not in the store", no_master: "no master", no_failover: "no failover", no_slave: "no slave" };
const LIVENESS = { dead: "silent", uncertain: "not heard yet" };
const isBrokenGroup = row => ["unknown_epoch", "no_master"].includes(row.health);
const groupMember = row => member => make("div", {}, `${member.brokerId} `, word(member.brokerAddr),
  member.brokerId === row.masterBrokerId ? tag("master") : row.syncStateSet.includes(member.brokerId) ? tag("in sync") : tag("not in sync", "warn"),
  member.liveness !== "alive" && tag(LIVENESS[member.liveness], member.liveness === "dead" ? "bad" : "warn"));
const GROUP_COLUMNS = [
  ["Broker name", row => [make("bdi", {}, row.brokerName), row.health !== "ok" && tag(GROUP_HEALTH[row.health], isBrokenGroup(row) ? "bad" : "warn"),
    isBrokenGroup(row) && note(row.explanation)]],
  ["Cluster", row => word(row.cluster), "wide-only"],
  ["Members", row => row.members.map(groupMember(row)), "members"],
  ["Epoch", row => number(row.masterEpoch), "number"],
];

function controllerState(node) {
  const title = node.isLeader ? `This controller, ${node.id}, is the leader.`
    : node.leader ? `This controller, ${node.id}, follows ${node.leader}.` : `This controller, ${node.id}, has no leader (${node.state}).`;
  const peer = peer => make("li", {}, `${peer.id} `, word(peer.address ?? "not listed"),
    tag(peer.id === node.leader ? "leader" : peer.role === "outside" ? "not in the group" : peer.role), !peer.isReachable && tag("no response", "bad"));
  return make("div", { class: node.leader ? "answer" : "answer wrong" }, make("b", {}, title),
    node.voters > 0 && ` Voters that respond: ${node.reachableVoters} of ${node.voters}. A change needs ${node.quorum}.`,
    node.advice && make("div", {}, node.advice), make("ul", {}, node.peers.map(peer)));
}

async function controller({ part, search }, pager, counts) {
  const [node, page] = await Promise.all([
    get("controller"), load(pager, "controller-groups", "groups", { search, health: part, counts: true })]);
  Object.assign(counts, page.counts, { all: Object.values(page.counts).reduce((sum, groups) => sum + groups) });
  const empty = search || part ? "Nothing found" : node.state === "running" ? "No broker has an id yet" : "Broker names are listed while the controller runs";
  return [controllerState(node), table(pager, "controller-groups", GROUP_COLUMNS, page, empty, isBrokenGroup)];
}

/* Key-value tables and settings. */

async function kv({ search }, pager) {
  const columns = [["Namespace", row => row.namespace], ["Key", row => row.key], ["Value", row => row.value]];
  return table(pager, "kv", columns, await load(pager, "kv", "entries", { search }), search ? "Nothing found" : "Nothing here yet");
}

async function settings({ search }, pager) {
  const isChanged = row => !row.isDefault && row.takesEffect !== "never", wanted = search.toLowerCase();
  const rows = (await get("settings")).filter(row => `${row.key} ${row.value} ${row.meaning}`.toLowerCase().includes(wanted));
  rows.sort((a, b) => isChanged(b) - isChanged(a));
  const effect = row => row.takesEffect === "never" ? "has no effect here" : `a change takes effect ${row.takesEffect}`;
  const columns = [
    ["Setting", row => isChanged(row) ? make("b", {}, row.key) : row.key],
    ["Value", row => row.value],
    ["Meaning", row => [row.meaning, note(effect(row))], "wide-only"]];
  return table(pager, "settings", columns, { rows }, "Nothing found");
}

/*
 * An address is #VIEW/PART?SEARCH. In a list the part is a filter. A view with a `list` shows one item
 * of that list, and the part is its name. `field` says what the search field does.
 */
export const VIEWS = new Map(Object.entries({
  brokers: {
    show: brokers, field: "Search",
    filters: {
      "": "All", problem: "Problems", missing: "Missing", no_master: "No master", silent: "Silent", late: "Late", unconfirmed: "Unconfirmed", up: "Up",
      drained: "Drained", unmapped: "Not mapped", unregistered: "Unregistered",
    },
  },
  topics: {
    show: topics, field: "Search",
    filters: { "": "All", problem: "Problems", lost: "Lost", unwritable: "Not writable", ok: "OK", removed: "Removed", asked: "Requested, but absent" },
  },
  clients: { show: clients, field: "Search", filters: { "": "All", client: "Applications", broker: "Brokers" } },
  controller: {
    show: controller, field: "Search",
    filters: { "": "All", unknown_epoch: "Not in the store", no_master: "No master", no_failover: "No failover", no_slave: "No slave", ok: "OK" },
  },
  kv: { show: kv, field: "Search" },
  settings: { show: settings, field: "Search" },
  broker: { show: broker, list: "brokers", field: "Search its topics" },
  topic: { show: topic, list: "topics", field: "As seen from zone" },
  client: { show: client, list: "clients" },
}));
