/* The findings of the health checks, and the marks on their subjects. */
/** @import { Content } from "./dom.js" */
/** @import { Finding, Mark } from "./json.d.ts" */
import { isCheck, parse } from "./address.js";
import { make } from "./dom.js";
import { number } from "./formats.js";

/** A check with more findings shows the first, and folds the others. */
const MAX_UNFOLDED = 3;

/** @param {Mark} mark */
export const isProblem = mark => mark.severity === "problem";

/** The class of whatever has these marks. @param {Mark[]} marks */
export const toneOf = (marks = []) => marks.some(isProblem) ? "bad" : marks.length > 0 ? "warn" : "";

/**
 * Each code leads to all subjects of its check in `list`.
 * @type {(list: string, marks?: Mark[]) => Content}
 */
export const markTags = (list, marks = []) =>
  marks.map(mark => [" ", make("a", { class: `tag ${toneOf([mark])}`, href: `#${list}/${mark.code}` }, mark.code)]);

/** @type {(finding: Finding, links: Record<string, string>) => Content} */
export function sentence({ text }, links) {
  if (!Object.hasOwn(links, text)) return text;
  const href = links[text], { name, part } = parse(href);
  return [text, " ", make("a", { class: isCheck(part) ? "show selects" : "show", href }, part ? "Show" : `See the ${name}`)];
}

/** The different remedies of the findings of one check. @param {Finding[]} findings */
export function remedies(findings) {
  const withCommands = (/** @type {string} */ remedy) => remedy.split("`").map((part, index) => index % 2 ? make("code", {}, part) : part);
  return [...new Set(findings.map(finding => finding.remedy))].map(remedy =>
    make("div", { class: "remedy quiet" }, make("span", { class: "tag" }, findings[0].code), " ", withCommands(remedy)));
}

/**
 * One item for each check. A rack that fails can cause a finding in each of a hundred clusters.
 * @param {Finding[]} findings
 * @param {{ links?: Record<string, string>, hasRemedies?: boolean }} options
 */
export function findingList(findings, { links = {}, hasRemedies = true } = {}) {
  const line = (/** @type {Finding} */ finding) => make("div", { class: "finding" }, sentence(finding, links));
  /** @param {Finding[]} ofCheck */
  const folded = ([first, ...others]) => {
    const { name, part } = parse(links[first.text] ?? "");
    const all = isCheck(part) && make("a", { class: "show", href: `#${name}/${first.code}` }, "Show all");
    return [line(first), make("details", {}, make("summary", {}, `${number(others.length)} more like this `, all), others.map(line))];
  };
  const items = [...Map.groupBy(findings, finding => finding.code)].map(([code, ofCheck]) =>
    make("li", { "data-key": code }, ofCheck.length > MAX_UNFOLDED ? folded(ofCheck) : ofCheck.map(line), hasRemedies && remedies(ofCheck)));
  return items.length > 0 && make("ul", { class: hasRemedies ? "findings" : "findings quiet" }, items);
}

/**
 * Says which findings a list shows.
 * @type {(findings: Finding[] | undefined) => Content}
 */
export const selectedFindings = findings => findings && make("div", { class: `answer ${toneOf(findings) || "good"}` },
  findingList(findings) || "This health check passes now.");
