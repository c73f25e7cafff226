/* The address of a view: #NAME/PART?SEARCH. */

/**
 * In a list, `part` is a filter or a health check. In the view of one item, it is the item's name, and `search` is the
 * value of that view's own field.
 * @typedef {{ name: string, part: string, search: string }} Address
 */

/**
 * An address that was typed by hand may have a bare %, as in %RETRY%group.
 * @param {string} text
 */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** @type {(hash: string) => Address} */
export function parse(hash) {
  const [, name = "", part = "", search = ""] = hash.match(/^#?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/) ?? [];
  return { name, part: decoded(part), search: decoded(search).trim() };
}

/** @type {(address: Address) => string} */
export const hashOf = ({ name, part, search }) =>
  `#${name}${part && `/${encodeURIComponent(part)}`}${search && `?${encodeURIComponent(search)}`}`;

/** Whether the part of a list is a value of the parameter `check`. @param {string} part */
export const isCheck = part => /^[A-Z_]+(:|$)/.test(part);
