/* Numbers, times and names as text. */

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });
/** @type {[unit: string, seconds: number][]} */
const UNITS = [["day", 86400], ["h", 3600], ["min", 60]];

/** @param {number} value */
export const number = value => WHOLE.format(value);

/** At most six characters. @param {number} value */
export const shortNumber = value => value < 100_000 ? number(value) : COMPACT.format(value);

/** @type {(amount: number, one: string, many?: string) => string} */
export const count = (amount, one, many = `${one}s`) => `${number(amount)} ${amount === 1 ? one : many}`;

/** @param {number | string} id */
export const role = id => Number(id) === 0 ? "master" : `slave ${id}`;

/** Every time is in UTC, as in the log and in the server's sentences. @param {number} time */
export const fullTime = time => `${new Date(time).toISOString().slice(0, 19).replace("T", " ")} UTC`;

/** @param {number} time */
export const clock = time => fullTime(time).slice(11);

/**
 * A low rate keeps its decimals, so that a few requests a minute do not look like none.
 * @param {number | null | undefined} perSecond
 */
export function rate(perSecond) {
  if (perSecond == null) return "–";
  return perSecond === 0 || perSecond >= 10 ? number(perSecond) : perSecond.toFixed(perSecond >= 1 ? 1 : 2);
}

/** @param {number} seconds */
export function duration(seconds) {
  const [unit, size] = UNITS.find(([, size]) => seconds >= size) ?? ["s", 1];
  const amount = Math.max(Math.floor(seconds / size), 0);
  return `${amount} ${unit}${unit === "day" && amount > 1 ? "s" : ""}`;
}

/** @param {number} time */
export const since = time => duration((Date.now() - time) / 1000);

/** Puts a name in quotes if it has blanks that a reader would not see. @param {string} name */
export const quoted = name => /^\s|\s$|\s\s|[^\S ]/.test(name) ? JSON.stringify(name) : name;
