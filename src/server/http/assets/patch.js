/* Updates elements in place, so that a refresh keeps the selection, the focus and the scroll positions. */
/** @import { Content } from "./dom.js" */
import { make } from "./dom.js";

/** @type {(parent: Element, ...content: Content[]) => void} */
export const show = (parent, ...content) => patchChildren(parent, make("div", {}, content));

/**
 * A node is only reused for the same thing. Otherwise a selected address could turn into that of another broker.
 * @param {Node} node
 */
function keyOf(node) {
  if (!(node instanceof Element)) return "";
  return `${node.nodeName} ${node.getAttribute("data-key") ?? node.getAttribute("href") ?? node.id}`;
}

/** Moving a node would end its selection and its focus. @param {Node} node */
const isInUse = node => node.contains(document.activeElement) || node.contains(getSelection()?.anchorNode ?? null);

/** @type {(parent: Node, model: Node) => void} */
function patchChildren(parent, model) {
  const unused = Map.groupBy([...parent.childNodes].reverse(), keyOf);
  const children = [...model.childNodes].map(wanted => {
    const old = unused.get(keyOf(wanted))?.pop();
    if (old) patchNode(old, wanted);
    return old ?? wanted;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  let next = parent.firstChild;
  for (const child of children) {
    if (child !== next && child.parentNode === parent && isInUse(child)) {
      while (next && next !== child) {
        const passed = next;
        next = next.nextSibling;
        passed.remove();
      }
    }
    if (child === next) next = child.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/** @type {(node: Node, model: Node) => void} */
function patchNode(node, model) {
  if (node.isEqualNode(model)) return;
  if (!(node instanceof Element && model instanceof Element)) {
    node.nodeValue = model.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    // The user opens and closes details.
    if (!model.hasAttribute(name) && name !== "open") node.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  patchChildren(node, model);
}
