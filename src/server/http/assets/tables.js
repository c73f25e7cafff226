/* What the views have in common: their input and result, and tables. */
/** @import { Address } from "./address.js" */
/** @import { Content } from "./dom.js" */
/** @import { Pages, Status, Table } from "./json.d.ts" */
/** @import { Query } from "./requests.js" */
import { isCheck } from "./address.js";
import { make, section } from "./dom.js";
import { number, shortNumber } from "./formats.js";
import { limitOf } from "./place.js";

/** The view of a topic or broker begins with so many incidents, and as many events. */
const OWN_ITEMS = 5;

/**
 * @typedef {object} Sources
 * @property {Status} status
 * @property {<Path extends keyof Pages>(path: Path, query?: Query) => Promise<Pages[Path]>} get
 * @property {<Path extends keyof Pages>(path: Path, query?: Query) => Promise<Pages[Path]>} getRows
 *   Requests as many rows as the table with the id `path` shows.
 */

/**
 * `counts` has the number of rows for each filter of a list.
 * @typedef {(address: Address, sources: Sources) => Promise<{ content: Content, counts?: Record<string, string> }>} Load
 */

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Content, classes?: string]} Column
 */

/**
 * @template Row
 * @typedef {object} Layout
 * @property {string} id
 * @property {Column<Row>[]} columns
 * @property {(row: Row) => unknown} key Tells a row from the others, across refreshes.
 * @property {(row: Row) => string} [tone]
 */

/**
 * @template Row
 * @param {Layout<Row>} layout
 * @param {Row[]} rows
 * @param {Table} page
 * @param {string} empty What it means if there is no row.
 */
export function table({ id, columns, key, tone }, rows, page, empty) {
  const line = (/** @type {Row} */ row) => make("tr", { class: tone?.(row), "data-key": JSON.stringify(key(row)), tabindex: "-1" },
    columns.map(([, cell, classes]) => make("td", { class: classes }, cell(row))));
  const titles = make("tr", {}, columns.map(([title, , classes]) => make("th", { class: classes }, title)));
  return make("div", { "data-key": id },
    rows.length > 0 && make("table", { "data-table": id }, make("thead", {}, titles), make("tbody", {}, rows.map(line))),
    footer(id, rows.length, page, empty));
}

/**
 * @template Item
 * @param {string} id
 * @param {string} title
 * @param {Item[]} items
 * @param {(item: Item) => Element} draw
 * @param {string} empty
 */
export function listSection(id, title, items, draw, empty) {
  const shown = items.slice(0, limitOf(id, OWN_ITEMS));
  return section(id, title, shown.length > 0 && make("ol", { class: "events" }, shown.map(draw)),
    (shown.length === 0 || items.length > OWN_ITEMS) && footer(id, shown.length, { total: items.length }, empty));
}

/** @type {(id: string, shown: number, page: Table, empty: string) => Element} */
export function footer(id, shown, { total, isEstimate }, empty) {
  const estimate = total ? "Rare entries may be missing, and counts too low." : "There may be some that it has not counted.";
  return make("div", { class: "more", "data-key": "footer" },
    total > 0 ? make("span", { class: "quiet" }, `${number(shown)} of ${isEstimate ? "at least " : ""}${number(total)}`)
      : !isEstimate && make("span", { class: "quiet" }, empty),
    total > shown && make("button", { "data-table": id, "data-shown": String(shown), value: String(4 * shown) }, "Show more"),
    isEstimate && make("span", { class: "warn" }, `This list is incomplete, because the server's statistics were full. ${estimate}`));
}

/** The parameters for the part of a list's address. @type {(part: string, all?: string) => Query} */
export const filterOf = (part, all = "") => ({ [isCheck(part) ? "check" : "health"]: part || all });

/** @type {(counts: Record<string, number> | undefined, isEstimate?: boolean) => Record<string, string>} */
export const countTexts = (counts = {}, isEstimate = false) =>
  Object.fromEntries(Object.entries(counts).map(([filter, rows]) => [filter, `${shortNumber(rows)}${isEstimate ? "+" : ""}`]));

/** @param {Record<string, number>} counts */
export const sum = (counts = {}) => Object.values(counts).reduce((all, rows) => all + rows, 0);
