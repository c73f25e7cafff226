/* The list of brokers, and the view of one broker name. */
/** @import { Broker } from "./json.d.ts" */
/** @import { Layout, Load } from "./tables.js" */
import { address, ago, field, heading, link, make, name, narrowNote, note, section, tag, timed } from "./dom.js";
import { eventSection } from "./events.js";
import { markTags, selectedFindings, toneOf } from "./findings.js";
import { clock, duration, fullTime, role, since } from "./formats.js";
import { incidentSection } from "./incidents.js";
import { countTexts, filterOf, table } from "./tables.js";
import { TOPICS } from "./topics.js";

/** @param {Broker} row */
function state({ time, health, reason, source, isConfirmed, secondsSinceHeartbeat, secondsUntilExpiry, checks }) {
  if (time != null) {
    const words = timed(health === "missing" ? `missing for ${since(time)}` : `left ${since(time)} ago`, `left ${clock(time)}`);
    return [make("span", { class: toneOf(checks) || "quiet", title: fullTime(time) }, words), note(reason)];
  }
  if (secondsUntilExpiry == null) return "not registered";
  const doubt = source === "registered" ? "connection lost" : `${source}, unconfirmed`;
  return [
    make("span", { title: `missing in ${duration(secondsUntilExpiry)} unless it is heard of` },
      secondsSinceHeartbeat == null ? "unknown" : ago(secondsSinceHeartbeat)),
    !isConfirmed && note(make("span", { class: "warn" }, doubt))];
}

/** @param {Broker} row */
const advertised = row => Object.entries(row.advertisedAddrs ?? {});

/** @param {Broker} row */
const tags = row => [
  row.brokerId != null && tag(role(row.brokerId)),
  markTags("brokers", row.checks),
  row.drain === "hide" && tag("hidden", "warn"),
  advertised(row).some(([, mapped]) => mapped == null) && tag("not mapped", "warn")];

/** @param {Broker} row */
const zone = row => row.zoneName && note("zone ", name(row.zoneName));

/** @type {Layout<Broker>} */
const BROKERS = {
  id: "brokers",
  key: row => [row.brokerName, row.brokerAddr],
  tone: row => toneOf(row.checks),
  columns: [
    ["Broker", row => [link("broker", row.brokerName), tags(row), narrowNote(address(row.brokerAddr))]],
    ["Address", row => address(row.brokerAddr), "wide-only long cut"],
    ["Cluster", row => [name(row.cluster ?? ""), zone(row)], "wide-only short"],
    ["Release", row => row.release, "wide-only tiny"],
    ["Last heard", state, "state"],
  ],
};

/** @param {Broker} row */
const details = row => [
  row.haServerAddr && note("HA ", address(row.haServerAddr)),
  advertised(row).map(([view, mapped]) => note(`view ${view}: `, mapped ? address(mapped) : make("span", { class: "warn" }, "no rule"))),
  zone(row),
  narrowNote(name(row.cluster ?? ""), " ", row.release)];

/** @type {Layout<Broker>} */
const MEMBERS = {
  ...BROKERS,
  columns: [
    ["Address", row => [address(row.brokerAddr), tags(row), details(row)]],
    ["Cluster", row => name(row.cluster ?? ""), "wide-only short"],
    ["Release", row => [row.release, row.dataVersion && note(`data version ${row.dataVersion.counter}`)], "wide-only short"],
    ["Last heard", state, "state"],
  ],
};

/** @type {Load} */
export async function brokers({ part, search }, { getRows }) {
  // The filter "Problems" has exactly the brokers that the verdict is about.
  const page = await getRows("brokers", { search, ...filterOf(part === "problem" ? "failing" : part, "all"), counts: true });
  const counts = countTexts(page.counts);
  return {
    counts: { ...counts, problem: counts.failing },
    content: [selectedFindings(page.findings), table(BROKERS, page.brokers, page, search || part ? "Nothing found" : "No broker has registered yet")],
  };
}

/** @type {Load} */
export async function broker({ part: brokerName, search }, { getRows, status }) {
  const [members, own] = await Promise.all([
    getRows("brokers", { name: brokerName, health: "all" }),
    getRows("topics", { broker: brokerName, search, health: "all" })]);
  members.brokers.sort((a, b) => (a.brokerId ?? 0) - (b.brokerId ?? 0));
  const events = status.events.filter(event => event.brokers?.includes(brokerName) ?? event.fields.broker === brokerName);
  return {
    content: [
      heading("Broker", brokerName),
      incidentSection(members.incidents),
      section("members", "Brokers", table(MEMBERS, members.brokers, members, "No broker of this name has been here within a day")),
      eventSection(events),
      section("own-topics", "Topics", field("Filter its topics", search), table(TOPICS, own.topics, own, search ? "Nothing found" : "None")),
    ],
  };
}
