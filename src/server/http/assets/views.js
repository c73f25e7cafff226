/* All views by name, and the two simplest: the KV tables and the settings. */
/** @import { KvEntry, Setting } from "./json.d.ts" */
/** @import { Layout, Load } from "./tables.js" */
import { broker, brokers } from "./brokers.js";
import { client, clients } from "./clients.js";
import { controller } from "./controller.js";
import { make, name, note } from "./dom.js";
import { incident, incidents } from "./incidents.js";
import { table } from "./tables.js";
import { topic, topics } from "./topics.js";

/**
 * @typedef {object} View
 * @property {Load} load
 * @property {Record<string, string>} [filters] The title of each part of a list.
 * @property {boolean} [hasChecks] Whether a part can also be a health check.
 * @property {string} [list] Set for the view of one item of that list.
 * @property {Record<number, string>} [refusals] What a status of a response means for this view.
 */

/** @type {Layout<KvEntry>} */
const ENTRIES = {
  id: "kv",
  key: row => [row.namespace, row.key],
  columns: [["Namespace", row => name(row.namespace)], ["Key", row => name(row.key)], ["Value", row => name(row.value)]],
};

/** @type {Load} */
async function kv({ search }, { getRows }) {
  const page = await getRows("kv", { search });
  return { content: table(ENTRIES, page.entries, page, search ? "Nothing found" : "Nothing here yet") };
}

/** @param {Setting} row */
const isChanged = row => !row.isDefault && row.takesEffect !== "never";
/** @param {Setting} row */
const effect = row => row.takesEffect === "never" ? "has no effect here" : `a change takes effect ${row.takesEffect}`;

/** @type {Layout<Setting>} */
const SETTINGS = {
  id: "settings",
  key: row => row.key,
  columns: [
    ["Setting", row => isChanged(row) ? make("b", {}, row.key) : row.key],
    ["Value", row => row.value],
    ["Meaning", row => [row.meaning, note(effect(row))], "wide-only"],
  ],
};

/** @type {Load} */
async function settings({ search }, { get }) {
  const rows = (await get("settings")).filter(row => `${row.key} ${row.value} ${row.meaning}`.toLowerCase().includes(search.toLowerCase()));
  rows.sort((a, b) => Number(isChanged(b)) - Number(isChanged(a)));
  return { content: table(SETTINGS, rows, { total: rows.length }, "Nothing found") };
}

const NO_SUCH_CHECK = { 400: "No health check has the code in this address." };

/** @type {Record<string, View>} */
export const VIEWS = {
  brokers: {
    load: brokers, hasChecks: true, refusals: NO_SUCH_CHECK,
    filters: {
      "": "All", problem: "Problems", missing: "Missing", no_master: "No master", silent: "Silent", late: "Late", degraded: "Degraded",
      unconfirmed: "Unconfirmed", up: "Up", drained: "Drained", unmapped: "Not mapped", unregistered: "Stopped",
    },
  },
  topics: {
    load: topics, hasChecks: true, refusals: NO_SUCH_CHECK,
    filters: {
      "": "All", problem: "Problems", lost: "Lost", unwritable: "Not writable", degraded: "Degraded", ok: "OK", removed: "Removed",
      asked: "Requested, but absent",
    },
  },
  incidents: { load: incidents },
  clients: { load: clients, filters: { "": "All", client: "Applications", broker: "Brokers" } },
  controller: {
    load: controller, hasChecks: true, refusals: { ...NO_SUCH_CHECK, 404: "This server runs no controller." },
    filters: { "": "All", unknown_epoch: "Not in the store", no_master: "No master", no_failover: "No failover", no_slave: "No slave", ok: "OK" },
  },
  kv: { load: kv },
  settings: { load: settings },
  broker: { load: broker, list: "brokers" },
  topic: { load: topic, list: "topics", refusals: { 400: "This name is too long for a topic." } },
  incident: { load: incident, list: "incidents" },
  client: { load: client, list: "clients", refusals: { 400: "A client is named by its IP address without a port, as in #client/10.0.0.7." } },
};
