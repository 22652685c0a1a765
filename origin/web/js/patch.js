// Updates a list in place, so that focus, scroll position and loaded images survive a repaint.

/**
 * An element is reused only for the same `data-id`: a press that began on one lot never ends on another.
 * @param {Node} present
 * @param {Node} wanted
 */
function isSameItem(present, wanted) {
  if (!(present instanceof HTMLElement && wanted instanceof HTMLElement)) return false;
  return present.tagName === wanted.tagName && present.dataset.id === wanted.dataset.id;
}

/**
 * @param {Element} present
 * @param {Element} wanted
 */
function patchElement(present, wanted) {
  for (const name of present.getAttributeNames()) if (!wanted.hasAttribute(name)) present.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  patch(present, [...wanted.childNodes]);
}

/**
 * Makes the children of `parent` equal to `children`, whose event listeners are not carried over.
 * @param {Element} parent
 * @param {Node[]} children
 */
export function patch(parent, children) {
  for (const [index, wanted] of children.entries()) {
    const present = parent.childNodes[index];
    if (present?.isEqualNode(wanted)) continue;
    if (!present) {
      parent.append(wanted);
    } else if (isSameItem(present, wanted)) {
      patchElement(/** @type {Element} */ (present), /** @type {Element} */ (wanted));
    } else {
      present.replaceWith(wanted);
    }
  }
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/**
 * Handles clicks on all elements below `root` that have `data-NAME`, now or later.
 * @param {HTMLElement} root
 * @param {string} name
 * @param {(value: string, target: HTMLElement) => void} listener
 */
export function onClickOf(root, name, listener) {
  root.addEventListener('click', (event) => {
    const target = /** @type {Element} */ (event.target).closest(`[data-${name}]`);
    if (target instanceof HTMLElement) listener(target.getAttribute(`data-${name}`) ?? '', target);
  });
}
