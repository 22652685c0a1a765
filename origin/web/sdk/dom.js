// Builds the elements' shadow trees.

/** Without `HTMLElement`, as in server-side rendering, the modules must still load. */
export const ElementBase = globalThis.HTMLElement ?? class {};

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Record<string, string>} attributes
 * @param {(Node | string)[]} children
 */
export function create(name, attributes = {}, ...children) {
  const created = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) created.setAttribute(key, value);
  created.append(...children);
  return created;
}

/** @param {string} name its class */
export const newButton = (name) => create('button', { class: name, type: 'button' });

/** @param {string} shape a path within 24 by 24 */
export function icon(shape) {
  const [svg, path] = ['svg', 'path'].map((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));
  svg.setAttribute('viewBox', '0 0 24 24');
  svg.setAttribute('aria-hidden', 'true');
  path.setAttribute('d', shape);
  svg.append(path);
  return svg;
}

/**
 * Gives a button without text its name and its icon.
 * @param {HTMLButtonElement} button
 * @param {string} label
 * @param {string} shape
 */
export function labelButton(button, label, shape) {
  if (button.title === label) return;
  button.title = label;
  button.setAttribute('aria-label', label);
  button.replaceChildren(icon(shape));
}

/**
 * Leaves an equal text alone, which a screen reader would announce again.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Keeps the options where possible: the user may have the menu open.
 * @param {HTMLSelectElement} select
 * @param {[value: string, text: string][]} options
 * @param {string} chosen
 */
export function fillSelect(select, options, chosen) {
  const wanted = options.map(([value]) => value);
  const present = [...select.options].map(({ value }) => value);
  if (wanted.join() !== present.join())
    select.replaceChildren(...options.map(([value, text]) => new Option(text, value)));
  options.forEach(([, text], at) => setText(select.options[at], text));
  if (select.value !== chosen) select.value = chosen;
}

/**
 * @param {HTMLElement} host
 * @param {string} style
 */
export function attachShadow(host, style) {
  const root = host.attachShadow({ mode: 'open', delegatesFocus: true });
  addStyle(root, style);
  return root;
}

/**
 * A constructed sheet needs no permission in the page's Content-Security-Policy, but Safari has them only from 16.4.
 * @param {ShadowRoot} root
 * @param {string} style
 */
export function addStyle(root, style) {
  if (!root.adoptedStyleSheets) return root.appendChild(create('style', {}, style));
  const sheet = new CSSStyleSheet();
  sheet.replaceSync(style);
  root.adoptedStyleSheets = [...root.adoptedStyleSheets, sheet];
  return sheet;
}

/**
 * Values that a page has set before the element was defined would hide its setters.
 * @param {HTMLElement} element
 * @param {string[]} names
 */
export function adoptProperties(element, names) {
  for (const name of names.filter((one) => Object.hasOwn(element, one))) {
    const value = Reflect.get(element, name);
    Reflect.deleteProperty(element, name);
    Reflect.set(element, name, value);
  }
}

/**
 * Fires the events of `from` on `to` as well.
 * @param {EventTarget} from
 * @param {EventTarget} to
 * @param {string[]} types
 */
export function forwardEvents(from, to, types) {
  for (const type of types) {
    from.addEventListener(type, (event) => {
      to.dispatchEvent(new CustomEvent(type, { detail: /** @type {CustomEvent} */ (event).detail }));
    });
  }
}
