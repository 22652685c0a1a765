// Builds elements, and updates them in place. Strings become text nodes: the console never parses HTML.

/** @import { Child } from './types.js' */
/** @typedef {Record<string, string | number | boolean | null | undefined | (() => unknown)>} Attributes */

/**
 * An absent child becomes a comment, so that its siblings keep their positions when it appears.
 * @param {Child} child
 * @returns {Node[]}
 */
export function nodesOf(child) {
  if (Array.isArray(child)) return child.flatMap(nodesOf);
  if (child instanceof Node) return [child];
  return [child ? new Text(child) : new Comment()];
}

/**
 * @template {Element} T
 * @param {T} created
 * @param {Attributes} attributes
 * @param {Child} children
 */
function fill(created, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') Object.assign(created, { [name]: value });
    else if (value === true) created.setAttribute(name, '');
    else if (typeof value === 'string' || typeof value === 'number') created.setAttribute(name, String(value));
  }
  created.append(...nodesOf(children));
  return created;
}

/**
 * Creates an HTML element.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const h = (name, attributes = {}, ...children) => fill(document.createElement(name), attributes, children);

/**
 * Creates an SVG element.
 * @param {string} name
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const shape = (name, attributes, ...children) =>
  fill(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);

/**
 * Nodes by their `data-key`, or else by their position among those without one.
 * @param {Iterable<Node>} nodes
 */
function byIdentity(nodes) {
  /** @type {Map<string, Node>} */
  const identified = new Map();
  let position = 0;
  for (const node of nodes) {
    const key = node instanceof Element && node.getAttribute('data-key');
    if (key) {
      identified.set(`${node.nodeName}=${key}`, node);
    } else {
      identified.set(`${node.nodeName}#${position}`, node);
      position += 1;
    }
  }
  return identified;
}

/**
 * @param {Node} present
 * @param {Node} wanted
 */
function update(present, wanted) {
  if (present.nodeValue !== wanted.nodeValue) present.nodeValue = wanted.nodeValue;
  if (!(present instanceof Element && wanted instanceof Element)) return;
  for (const name of present.getAttributeNames()) if (!wanted.hasAttribute(name)) present.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  if (present instanceof HTMLElement && wanted instanceof HTMLElement) present.onclick = wanted.onclick;
  updateChildren(present, wanted.childNodes);
}

/**
 * @param {Element} parent
 * @param {Iterable<Node>} children
 */
function updateChildren(parent, children) {
  const present = byIdentity(parent.childNodes);
  const wanted = byIdentity(children);
  for (const [identity, node] of present) if (!wanted.has(identity)) parent.removeChild(node);
  let next = parent.firstChild;
  for (const [identity, fresh] of wanted) {
    const kept = present.get(identity);
    if (kept) update(kept, fresh);
    if (kept === next) next = kept.nextSibling;
    else parent.insertBefore(kept ?? fresh, next);
  }
}

/**
 * Makes `parent` show `children`. Focus, selection and a press stay with their `data-key`, also if that moves.
 * Of the event handlers, only `onclick` is updated.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
  const focused = document.activeElement;
  updateChildren(parent, nodesOf(children));
  if (focused === document.activeElement || !(focused instanceof HTMLElement)) return;
  const successor = focused.isConnected ? focused : document.querySelector('main');
  successor?.focus({ preventScroll: true });
}

/**
 * A text of the node's, in which backticks mark code.
 * @param {string} text
 */
export const withCode = (text) => text.split('`').map((part, index) => (index % 2 === 1 ? h('code', {}, part) : part));
