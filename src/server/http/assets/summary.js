/* The parts that every view has: the bar at the top of the window, the verdict and the numbers. */
/** @import { Content } from "./dom.js" */
/** @import { Controller, Status } from "./json.d.ts" */
import { $, make, timed } from "./dom.js";
import { findingList, isProblem, remedies, sentence } from "./findings.js";
import { clock, count, duration, number, rate } from "./formats.js";
import { show } from "./patch.js";
import { sum } from "./tables.js";

/** Time between two points of a chart. */
const SAMPLE_MS = 5000;

/** @param {number | null | undefined} us */
const latency = us => us == null ? "–" : us < 1000 ? `${number(us)} µs` : `${(us / 1000).toFixed(us < 1e4 ? 1 : 0)} ms`;
/** @param {number | null | undefined} share */
const percent = share => share == null ? "–" : `${Math.round(share * 100)} %`;
/** @param {number} bytes */
const mib = bytes => number(bytes / 2 ** 20);
/** The findings of one check are one thing. @param {Status} status */
const problemCount = status => new Set(status.checks.filter(isProblem).map(finding => finding.code)).size;
/** @param {number} problems */
const attention = problems => `${count(problems, "thing needs", "things need")} attention`;

/** @param {Status} status */
export function showStatus(status) {
  const { version, io, uptimeSeconds, memoryBytes, memoryLimitBytes, controller } = status;
  const memory = `${mib(memoryBytes)}${memoryLimitBytes ? ` of ${mib(memoryLimitBytes)}` : ""} MiB of memory`;
  show($("address"), status.address);
  show($("uptime"), `version ${version}${io.length ? " on " : ""}${io.join(" and ")}, up ${duration(uptimeSeconds)}, ${memory}`);
  showVerdict(status);
  show($("numbers"), status.isControllerAlone && controller ? controllerNumbers(controller) : numbers(status));
}

/**
 * Updates the title and the bar, which are in sight wherever the user has scrolled.
 * @param {Status | undefined} status
 * @param {number | undefined} staleSince When the oldest data on the page arrived, if that is too long ago.
 */
export function showState(status, staleSince) {
  const problems = status ? problemCount(status) : 0, isStale = staleSince != null;
  document.body.classList.toggle("stale", isStale);
  document.title = `${isStale ? "⚠ Out of date – " : problems ? "⚠ " : ""}${status ? `${status.address} – ` : ""}namesrv`;
  $("state").className = isStale ? "" : problems ? "bad" : "quiet";
  show($("state"), isStale ? `⚠ Out of date since ${clock(staleSince)}` : problems ? `⚠ ${attention(problems)}` : status && "No problem");
}

/** @param {string} reason */
export function showSilence(reason) {
  $("verdict").className = "bad silent";
  show($("verdict"), make("strong", {}, "No response from the server"), `${reason} The rest of this page is out of date.`);
}

/** @param {Status} status */
function goodNews({ brokers, unconfirmedBrokers, controller, isControllerAlone }) {
  const groups = isControllerAlone ? sum(controller?.groups) : 0;
  if (groups) return `All well: ${count(groups, "broker name has", "broker names have")} a master`;
  if (!brokers) return "Ready, without any broker yet";
  if (unconfirmedBrokers) return `No problem so far: ${number(brokers - unconfirmedBrokers)} of ${count(brokers, "broker")} confirmed`;
  return `All well: ${count(brokers, "broker is", "brokers are")} up`;
}

/** @param {Status} status */
function showVerdict(status) {
  const { checks, links } = status, problems = checks.filter(isProblem);
  const title = problems.length > 1 ? attention(problemCount(status)) : problems.length ? sentence(problems[0], links) : goodNews(status);
  $("verdict").className = problems.length ? "bad" : status.brokers || status.isControllerAlone ? "good" : "";
  show($("verdict"), make("strong", {}, timed("", "Out of date. "), title),
    problems.length > 1 ? findingList(problems, { links }) : remedies(problems),
    findingList(checks.filter(finding => !isProblem(finding)), { links, hasRemedies: false }));
}

/** @type {(name: string, value: string, note: Content) => Element} */
const tile = (name, value, note) =>
  make("div", { class: "card" }, make("h2", { class: "quiet" }, name), make("b", {}, value), make("span", { class: "quiet" }, note));

/** @type {(name: string, value: string, note: string, values: (number | null)[]) => Element} */
const chart = (name, value, note, values) => make("div", { class: "card wide" }, make("h2", { class: "quiet" }, name),
  make("div", { class: "chart" }, make("div", {}, make("b", {}, value), make("div", { class: "quiet" }, note)), plot(values)));

/** @type {(amount: number, words: string, href: string) => Element | false} */
const alarm = (amount, words, href) => amount > 0 && make("a", { class: "bad", href }, `${number(amount)} ${words}`);

/** @param {Controller} controller */
const controllerNumbers = ({ leader, id, state, reachableVoters, voters, quorum, groups }) => [
  tile("Leader", leader ?? "none", `this is ${id}, ${state}`),
  tile("Voters up", `${reachableVoters} of ${voters}`, `a change needs ${quorum}`),
  tile("Broker names", number(sum(groups)), alarm(groups.unknown_epoch, "not in the store", "#controller/unknown_epoch")
    || alarm(groups.no_master, "without a master", "#controller/no_master") || "none without a master"),
  tile("Can fail over", number(groups.ok), alarm(groups.no_failover, "without a slave in sync", "#controller/no_failover")
    || `${number(groups.no_slave)} without a slave`)];

/** @param {Status} status */
function numbers(status) {
  const { load } = status, last = load.at(-1);
  return [
    tile("Brokers", number(status.brokers), alarm(status.lost.length, "missing", "#brokers/BROKER_MISSING") || `in ${count(status.clusters, "cluster")}`),
    tile("Topics", number(status.topics), alarm(status.lostTopics, "lost", "#topics/lost")
      || alarm(status.unwritableTopics, "not writable", "#topics/unwritable") || "none lost"),
    chart("Requests a second", rate(last?.requestsPerSecond), count(status.connections, "connection"), load.map(it => it.requestsPerSecond)),
    chart("99 % handled within", latency(last?.p99Us), `half within ${latency(last?.medianUs)}`, load.map(it => it.p99Us)),
    chart("Event loop lag", percent(last?.lateShare), "over 10 ms", load.map(it => it.lateShare))];
}

/**
 * The chart of the last 15 minutes. For a younger server it spans at least one minute.
 * @param {(number | null)[]} values
 */
function plot(values) {
  const HEIGHT = 72, points = Math.max(values.length, 12), top = Math.max(...values.map(Number), 1e-9);
  /** @type {[x: number, y: string][][]} */
  const runs = [];
  values.forEach((value, index) => {
    if (value == null) return;
    if (values[index - 1] == null) runs.push([]);
    runs[runs.length - 1].push([index + points - values.length, (HEIGHT - 3 - (HEIGHT - 6) * value / top).toFixed(1)]);
  });
  const svg = make("svg", { viewBox: `0 0 ${points - 1} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    make("path", { class: "area", d: runs.map(run => `M${run[0][0]} ${HEIGHT}L${run.join("L")}V${HEIGHT}Z`).join("") }),
    make("path", { d: runs.map(run => `M${run.join("L")}`).join("") }));
  const axis = make("div", { class: "axis quiet" },
    make("time", {}, clock(Date.now() - (points - 1) * SAMPLE_MS)), make("time", {}, timed("now", clock(Date.now()))));
  return make("div", { class: "plot" }, svg, axis);
}
