/* Builds elements. */
import { hashOf } from "./address.js";
import { clock, duration, quoted } from "./formats.js";

/** @typedef {Node | string | false | null | undefined | Contents} Content */
/** @typedef {Content[]} Contents */

/** @param {string} id An element of index.html. */
export const $ = id => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Names of topics and brokers come from strangers: they only ever become text, never HTML.
 * @param {string} tag
 * @param {Record<string, string | false | null | undefined>} attributes
 * @param {Contents} children
 */
export function make(tag, attributes, ...children) {
  const isSvg = ["svg", "path"].includes(tag);
  const element = isSvg ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "string") element.setAttribute(name, value);
  }
  /** @param {Content} child */
  const append = child => {
    if (Array.isArray(child)) child.forEach(append);
    else if (child) element.append(child);
  };
  append(children);
  return element;
}

/** @param {string} text */
export const name = text => make("bdi", { class: "name" }, quoted(text));

/** One click selects a whole address. @param {string | undefined} text */
export const address = text => text && make("bdi", { class: "address", title: text }, text);

/** @type {(view: "broker" | "topic" | "client", part: string) => Element} */
export const link = (view, part) => make("a", { href: hashOf({ name: view, part, search: "" }) }, name(part));

/** @type {(text: string, tone?: string) => Content} */
export const tag = (text, tone = "") => [" ", make("span", { class: `tag ${tone}` }, text)];

/** @param {Contents} text */
export const note = (...text) => make("small", {}, text);

/** Takes the place of columns that a phone has no room for. @param {Contents} text */
export const narrowNote = (...text) => make("small", { class: "narrow-only" }, text);

/** @type {(kind: string, text: string) => Element} */
export const heading = (kind, text) => make("h2", {}, make("span", { class: "quiet" }, `${kind} `), name(text));

/** @type {(id: string, title: string, ...content: Contents) => Element} */
export const section = (id, title, ...content) => make("section", { id }, make("h3", {}, title), content);

/** @param {Contents} items */
export const joined = items => items.map((item, index) => [index > 0 && ", ", item]);

/**
 * The input of a view of one item. Its value is the `search` of the address.
 * @type {(label: string, value: string) => Element}
 */
export const field = (label, value) =>
  make("label", {}, label, make("input", { id: "field", type: "search", autocomplete: "off", value }));

/**
 * Words that count from now become false when the data is old. The page then shows `old` instead.
 * @type {(fresh: string, old: string) => Content}
 */
export const timed = (fresh, old) => [make("span", { class: "fresh" }, fresh), make("span", { class: "old" }, old)];

/** @param {number} seconds */
export const ago = seconds => timed(seconds < 1 ? "now" : `${duration(seconds)} ago`, clock(Date.now() - 1000 * seconds));
