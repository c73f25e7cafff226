/* Numbers, times and names as text. */

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });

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

/** It has the date unless that is today's. @param {number} time */
export function clock(time) {
  const text = fullTime(time), today = fullTime(Date.now()).slice(0, 11);
  return text.startsWith(today) ? text.slice(today.length) : text;
}

/**
 * A low rate keeps its decimals, so that a few requests a minute do not look like none.
 * @param {number | null | undefined} perSecond
 */
export function rate(perSecond) {
  if (perSecond == null) return "–";
  return perSecond === 0 || perSecond >= 10 ? number(perSecond) : perSecond.toFixed(perSecond >= 1 ? 1 : 2);
}

/** From an hour on, it has two units. @param {number} seconds */
export function duration(seconds) {
  const minutes = Math.floor(seconds / 60), hours = Math.floor(minutes / 60), days = Math.floor(hours / 24);
  if (days > 0) return `${count(days, "day")} ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min` : `${Math.max(Math.floor(seconds), 0)} s`;
}

/** @param {number} time */
export const since = time => duration((Date.now() - time) / 1000);

/** Puts a name in quotes if it has blanks that a reader would not see. @param {string} name */
export const quoted = name => /^\s|\s$|\s\s|[^\S ]/.test(name) ? JSON.stringify(name) : name;
