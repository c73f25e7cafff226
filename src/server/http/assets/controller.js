/* The controller's state, and the list of its broker names. */
/** @import { Controller, Group } from "./json.d.ts" */
/** @import { Layout, Load } from "./tables.js" */
import { address, make, name, note, tag } from "./dom.js";
import { markTags, selectedFindings, toneOf } from "./findings.js";
import { number } from "./formats.js";
import { countTexts, filterOf, sum, table } from "./tables.js";

/** @param {Group} row */
const members = row => row.members.map(({ brokerId, brokerAddr, liveness }) => make("div", {}, `${brokerId} `, address(brokerAddr),
  brokerId === row.masterBrokerId ? tag("master") : row.syncStateSet.includes(brokerId) ? tag("in sync") : tag("not in sync", "warn"),
  liveness === "dead" && tag("silent", "bad"), liveness === "uncertain" && tag("not heard yet", "warn")));

/** @type {Layout<Group>} */
const GROUPS = {
  id: "controller-groups",
  key: row => row.brokerName,
  tone: row => toneOf(row.checks),
  columns: [
    ["Broker name", row => [name(row.brokerName), markTags("controller", row.checks), row.health === "no_slave" && tag("no slave", "warn"),
      ["unknown_epoch", "no_master"].includes(row.health) && note(row.explanation)]],
    ["Cluster", row => name(row.cluster), "wide-only short"],
    ["Members", members],
    ["Epoch", row => number(row.masterEpoch), "tiny end"],
  ],
};

/** @param {Controller} node */
function state(node) {
  const title = node.isLeader ? `This controller, ${node.id}, is the leader.`
    : node.leader ? `This controller, ${node.id}, follows ${node.leader}.` : `This controller, ${node.id}, has no leader (${node.state}).`;
  const peers = node.peers.map(peer => make("li", {}, `${peer.id} `, peer.address ? address(peer.address) : "not listed",
    tag(peer.id === node.leader ? "leader" : peer.role === "outside" ? "not in the group" : peer.role), !peer.isReachable && tag("no response", "bad")));
  return make("div", { class: node.leader ? "answer good" : "answer bad" }, make("b", {}, title),
    node.voters > 0 && ` Voters that respond: ${node.reachableVoters} of ${node.voters}. A change needs ${node.quorum}.`,
    node.advice && make("div", {}, node.advice), make("ul", {}, peers));
}

/** @type {Load} */
export async function controller({ part, search }, { get, getRows }) {
  const [node, page] = await Promise.all([get("controller"), getRows("controller-groups", { search, ...filterOf(part), counts: true })]);
  const empty = search || part ? "Nothing found" : node.state === "running" ? "No broker has an id yet" : "Broker names are listed while the controller runs";
  return {
    counts: countTexts({ ...page.counts, all: sum(page.counts) }),
    content: [state(node), selectedFindings(page.findings), table(GROUPS, page.groups, page, empty)],
  };
}
