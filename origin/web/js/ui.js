// UI helpers shared by the pages: elements, number formats, stats lists and sparklines.

/** @typedef {'' | 'good' | 'busy' | 'warn' | 'bad'} Tone the CSS class that colours a status */

/**
 * The first element that matches `selector`. Throws if it is missing or not of `type`.
 * @template {Element} [T=HTMLElement]
 * @param {string} selector
 * @param {new () => T} [type]
 * @param {ParentNode} root
 * @returns {T}
 */
export function find(selector, type, root = document) {
  const found = root.querySelector(selector);
  if (!(found instanceof (type ?? HTMLElement))) throw new Error(`the page has no ${selector}`);
  return /** @type {T} */ (found);
}

/**
 * @param {unknown} value
 * @returns {value is number}
 */
const isNumber = (value) => Number.isFinite(value);

/**
 * Creates an element.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Record<string, string | number | null | undefined>} attributes
 * @param {(Node | string)[]} children
 */
export function element(name, attributes = {}, ...children) {
  const created = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== null) created.setAttribute(key, String(value));
  }
  created.append(...children);
  return created;
}

/** @param {number | null} [bits] per second */
export function bitrate(bits) {
  if (!isNumber(bits)) return '–';
  if (bits >= 999_500) return `${(bits / 1e6).toFixed(2)} Mb/s`;
  return `${Math.round(bits / 1000)} kb/s`;
}

/** @param {number | null} [value] */
export function milliseconds(value) {
  if (!isNumber(value)) return '–';
  return Math.abs(value) >= 9999.5 ? `${(value / 1000).toFixed(1)} s` : `${Math.round(value)} ms`;
}

/** @param {number | null} [value] */
export function number(value, digits = 0, unit = '') {
  return isNumber(value) ? `${value.toFixed(digits)}${unit}` : '–';
}

/**
 * Formats a duration: `4 s`, `12 min`, `3 h 05 min`.
 * @param {number} seconds
 */
export function lasted(seconds) {
  if (!isNumber(seconds) || seconds < 0) return '–';
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  return `${Math.floor(minutes / 60)} h ${String(minutes % 60).padStart(2, '0')} min`;
}

/**
 * Shows name-value pairs in a `dl`, updating only what changed.
 * @param {HTMLElement} list
 * @param {[string, string][]} pairs
 */
export function showStats(list, pairs) {
  const shape = pairs.map(([name]) => name).join('\n');
  if (list.dataset.shape !== shape) {
    list.dataset.shape = shape;
    list.replaceChildren(...pairs.map(([name]) =>
      element('div', {}, element('dt', {}, name), element('dd', {}, '–'))));
  }
  const values = list.querySelectorAll('dd');
  pairs.forEach(([, value], i) => {
    if (values[i].textContent !== value) values[i].textContent = value;
  });
}

/**
 * Sets a status pill.
 * @param {Element} pill
 * @param {string} text
 * @param {Tone} tone
 */
export function showPill(pill, text, tone = '') {
  if (pill.textContent !== text) pill.textContent = text;
  pill.className = `pill ${tone}`.trim();
}

/**
 * Shows a note, or hides it if `text` is empty.
 * @param {HTMLElement} note
 * @param {string} text
 * @param {Tone} tone
 */
export function showNote(note, text, tone = 'bad') {
  note.hidden = !text;
  if (note.textContent !== text) note.textContent = text;
  note.className = `note ${tone}`;
}

const SPARK_POINTS = 120;

/** A sparkline of the latest values, scaled from zero to slightly above the maximum. */
export class Spark {
  /** @param {SVGElement} svg */
  constructor(svg) {
    /** @type {(number | null)[]} */
    this.values = [];
    const namespace = 'http://www.w3.org/2000/svg';
    this.area = document.createElementNS(namespace, 'path');
    this.line = document.createElementNS(namespace, 'path');
    this.area.setAttribute('class', 'area');
    svg.setAttribute('viewBox', `0 0 ${SPARK_POINTS - 1} 100`);
    svg.replaceChildren(this.area, this.line);
  }

  /** @param {number | null} [value] */
  add(value) {
    this.values.push(isNumber(value) ? Math.max(value, 0) : null);
    if (this.values.length > SPARK_POINTS) this.values.shift();
    const top = Math.max(...this.values.map((one) => one ?? 0)) * 1.15 || 1;
    const offset = SPARK_POINTS - this.values.length;
    let line = '';
    let first = null;
    let last = null;
    this.values.forEach((one, i) => {
      if (one === null) return;
      const x = offset + i;
      line += `${line === '' ? 'M' : 'L'}${x} ${(98 - (one / top) * 94).toFixed(1)}`;
      first ??= x;
      last = x;
    });
    this.line.setAttribute('d', line);
    this.area.setAttribute('d', line === '' ? '' : `${line}L${last} 100L${first} 100Z`);
  }

  clear() {
    this.values = [];
    this.line.removeAttribute('d');
    this.area.removeAttribute('d');
  }
}

/**
 * Copies through a text field: the Clipboard API needs HTTPS or localhost.
 * @param {string} text
 */
function copyFromField(text) {
  const field = element('textarea', { readonly: '', 'aria-hidden': 'true', class: 'skip' });
  field.value = text;
  document.body.append(field);
  field.select();
  const copied = document.execCommand('copy');
  field.remove();
  return copied;
}

/**
 * Copies text to the clipboard and briefly shows the result on the button.
 * @param {string} text
 * @param {HTMLElement} button
 */
export async function copy(text, button) {
  const label = button.dataset.label ??= button.textContent;
  let copied;
  try {
    await navigator.clipboard.writeText(text);
    copied = true;
  } catch {
    copied = copyFromField(text);
    button.focus();
  }
  button.textContent = copied ? 'Copied' : 'Copy failed';
  setTimeout(() => { button.textContent = label; }, 1500);
}
