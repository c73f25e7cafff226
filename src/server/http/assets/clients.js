/* The list of clients, and the view of one address. */
/** @import { Client, Program, Read, Reader, Requests } from "./json.d.ts" */
/** @import { Column, Layout, Load } from "./tables.js" */
import { ago, heading, link, make, name, narrowNote, note, section, tag } from "./dom.js";
import { count, number, rate } from "./formats.js";
import { countTexts, sum, table } from "./tables.js";

/** @type {Record<string, string>} */
const SIGNATURE_FAULTS = { wrong: "wrong secret key", unknown_account: "unknown account", insufficient_role: "role too low" };
/** @type {Record<string, string>} */
const TRANSPORTS = { tls: "TLS", mutual_tls: "mutual TLS" };

/** @type {Column<{ requests: number }>} */
export const REQUESTS = ["Requests", row => number(row.requests), "number"];
/** @type {Column<Requests>} */
export const LAST_REQUEST = ["Last", row => ago(row.secondsSinceRequest), "short end wide-only"];

/** @param {Program} row */
export const clientLink = row => row.address == null ? "other clients" : link("client", row.address);
/** @param {Program} row */
const program = row => row.address == null ? "" : `${row.language ?? "unknown"} ${row.release ?? `version ${row.version}`}`;
/** @param {Program} row */
const programKey = row => [row.address, row.language, row.version, row.account];

/** @param {Client} row */
const account = row => row.account != null
  && [name(row.account), row.signature !== "valid" && tag(SIGNATURE_FAULTS[row.signature ?? ""] ?? "not verified")];

/** @param {Client} row */
function tags(row) {
  const transport = TRANSPORTS[row.transport ?? ""];
  return [row.role === "broker" && tag("broker"), transport && tag(transport)];
}

/** @type {Layout<Client>} */
const CLIENTS = {
  id: "clients",
  key: row => [programKey(row), row.role],
  columns: [
    ["Client", row => [clientLink(row), tags(row), narrowNote(program(row), " ", account(row))]],
    ["Program", program, "wide-only short"],
    ["Account", account, "wide-only"],
    ["Connections", row => number(row.connections), "number broad"],
    ["Requests/s", row => rate(row.requestsPerSecond), "number broad"],
  ],
};

/** @type {Layout<Reader>} */
export const READERS = {
  id: "readers",
  key: programKey,
  columns: [
    ["Client", row => [clientLink(row), narrowNote(program(row)),
      row.requestsWithoutRoute > 0 && note(make("span", { class: "bad" }, `got no route ${count(row.requestsWithoutRoute, "time")}`))]],
    ["Program", program, "wide-only short"], REQUESTS, LAST_REQUEST,
  ],
};

/** @type {Layout<Read>} */
const READS = { id: "reads", key: row => row.topic, columns: [["Topic", row => link("topic", row.topic)], REQUESTS] };

/** @type {Load} */
export async function clients({ part, search }, { getRows }) {
  const page = await getRows("clients", { search, role: part, counts: true });
  return {
    counts: countTexts({ ...page.counts, all: sum(page.counts) }, page.isEstimate),
    content: table(CLIENTS, page.clients, page, search || part ? "Nothing found" : "No request within ten minutes"),
  };
}

/** @type {Load} */
export async function client({ part: address }, { getRows }) {
  const [programs, absent, reads] = await Promise.all([
    getRows("clients", { address }), getRows("absent-topics", { address }), getRows("reads", { address })]);
  const none = "None within ten minutes";
  return {
    content: [
      heading("Client", address),
      table({ ...CLIENTS, columns: [...CLIENTS.columns, LAST_REQUEST] }, programs.clients, programs, "No request from this address within ten minutes"),
      section("absent", "Asks for these topics without a route", table({ ...READS, id: "absent-topics", tone: () => "warn" }, absent.topics, absent, none)),
      section("reads", "Reads these routes", table(READS, reads.topics, reads, none)),
    ],
  };
}
