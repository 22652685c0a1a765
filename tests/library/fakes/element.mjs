// As much of an HTML element as the library's elements use. It has no layout, no focus and no selectors.

export class FakeElement extends EventTarget {
  parentElement = null;
  shadowRoot = null;
  hidden = false;
  dataset = {};
  style = { setProperty() {} };
  /** Elements and strings. */
  #nodes = [];
  #attributes = new Map();

  constructor(localName = '') {
    super();
    this.localName = localName;
  }

  get isConnected() {
    return this.localName === 'body' || Boolean(this.parentElement?.isConnected);
  }

  get children() {
    return this.#nodes.filter((node) => node instanceof FakeElement);
  }

  /** Of a `select`. */
  get options() {
    return this.children;
  }

  get textContent() {
    return this.#nodes.map((node) => node.textContent ?? node).join('');
  }

  set textContent(text) {
    this.replaceChildren(text);
  }

  /** The texts in it and in its shadow tree that no `hidden` conceals. */
  get visibleTexts() {
    if (this.hidden) return [];
    return this.shadowRoot?.visibleTexts ?? this.#nodes.flatMap((node) => node.visibleTexts ?? node);
  }

  get classList() {
    const toggle = (name, isOn) => {
      const others = (this.getAttribute('class') ?? '').split(' ').filter((one) => one !== name);
      this.setAttribute('class', [...others, ...(isOn ? [name] : [])].join(' '));
    };
    return { toggle, remove: (name) => toggle(name, false) };
  }

  /** The elements in it and in its shadow tree that have this `role`. */
  withRole(role) {
    const { children } = this.shadowRoot ?? this;
    return children.flatMap((child) => (child.getAttribute('role') === role ? child : child.withRole(role)));
  }

  hasAttribute(name) {
    return this.#attributes.has(name);
  }

  getAttribute(name) {
    return this.#attributes.get(name) ?? null;
  }

  setAttribute(name, value) {
    const before = this.getAttribute(name);
    this.#attributes.set(name, String(value));
    if (name === 'hidden') this.hidden = true;
    if (this.constructor.observedAttributes?.includes(name)) this.attributeChangedCallback(name, before, String(value));
  }

  removeAttribute(name) {
    this.#attributes.delete(name);
  }

  toggleAttribute(name, isOn) {
    if (isOn) this.setAttribute(name, '');
    else this.removeAttribute(name);
  }

  getRootNode() {
    return document;
  }

  append(...nodes) {
    for (const node of nodes) {
      this.#nodes.push(node);
      if (!(node instanceof FakeElement)) continue;
      node.parentElement = this;
      if (node.isConnected) node.connectedCallback?.();
    }
  }

  replaceChildren(...nodes) {
    for (const child of this.children) child.parentElement = null;
    this.#nodes = [];
    this.append(...nodes);
  }

  /** Puts `element` last among its siblings. */
  after(element) {
    this.parentElement.append(element);
  }

  remove() {
    const parent = this.parentElement;
    if (!parent) return;
    parent.#nodes = parent.#nodes.filter((node) => node !== this);
    this.parentElement = null;
    this.disconnectedCallback?.();
  }

  attachShadow() {
    this.shadowRoot = Object.assign(new FakeElement(), { parentElement: this, adoptedStyleSheets: [] });
    return this.shadowRoot;
  }

  matches() {
    return false;
  }

  closest() {
    return null;
  }

  /** Of a `canvas`. */
  getContext() {
    return { drawImage() {} };
  }
}

// The library's elements extend it as soon as their modules load.
globalThis.HTMLElement = FakeElement;
