/* Elements, formats and requests that the other scripts share. */
export const $ = id => document.getElementById(id);

/* A server that takes longer counts as silent. */
const TIMEOUT_MS = 15000;

/* Names of topics and brokers come from strangers: they only ever become text, never HTML. */
export function make(tag, attributes, ...children) {
  const svg = ["svg", "path"].includes(tag);
  const element = svg ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  for (const child of children.flat(Infinity)) {
    if (child != null && child !== false) element.append(child);
  }
  return element;
}

/* To the view of a broker name, a topic or a client. */
export const link = (view, name) => make("a", { href: `#${view}/${encodeURIComponent(name)}` }, make("bdi", {}, name));

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
export const number = value => WHOLE.format(value);
export const count = (amount, one, many = one + "s") => `${number(amount)} ${amount === 1 ? one : many}`;
export const clock = time => new Date(time).toLocaleTimeString([], { hourCycle: "h23" });
export const role = id => Number(id) === 0 ? "master" : `slave ${id}`;

/* A low rate keeps its decimals, so that a few requests a minute do not look like none. */
export function rate(perSecond) {
  if (perSecond == null) return "–";
  return perSecond === 0 || perSecond >= 10 ? number(perSecond) : perSecond.toFixed(perSecond >= 1 ? 1 : 2);
}

export function duration(seconds) {
  const units = [["day", 86400], ["h", 3600], ["min", 60], ["s", 1]];
  const [unit, size] = units.find(([, size]) => seconds >= size) || units[3];
  const amount = Math.max(Math.floor(seconds / size), 0);
  return `${amount} ${unit}${unit === "day" && amount > 1 ? "s" : ""}`;
}

/* Parameters without a value are left out. */
export async function get(path, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value));
  const response = await fetch(`${path}?${query}`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}
