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

/**
 * Leaves equal text alone, which a screen reader would announce again.
 * @param {string} selector
 * @param {string} text
 */
export function setText(selector, text) {
  const target = find(selector);
  if (target.textContent !== text) target.textContent = text;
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

/** @param {number} value */
export const twoDigits = (value) => String(value).padStart(2, '0');

/**
 * `0:07` or `1:02:03`.
 * @param {number} seconds a whole number
 */
export function timerText(seconds) {
  const hours = Math.floor(seconds / 3600);
  const minutes = Math.floor(seconds / 60) % 60;
  if (hours > 0) return `${hours}:${twoDigits(minutes)}:${twoDigits(seconds % 60)}`;
  return `${minutes}:${twoDigits(seconds % 60)}`;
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
  if (minutes >= 48 * 60) return `${Math.floor(minutes / 1440)} days ${Math.floor(minutes / 60) % 24} h`;
  return `${Math.floor(minutes / 60)} h ${twoDigits(minutes % 60)} min`;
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
    list.replaceChildren(...pairs.map(([name]) => element('div', {}, element('dt', {}, name), element('dd', {}, '–'))));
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

/** A sparkline of the latest values, scaled from zero to slightly above the maximum. */
export class Spark {
  /** @type {(number | null)[]} */
  #values = [];
  #points;
  #area = document.createElementNS('http://www.w3.org/2000/svg', 'path');
  #line = document.createElementNS('http://www.w3.org/2000/svg', 'path');

  /** @param {SVGElement} svg */
  constructor(svg, points = 120) {
    this.#points = points;
    this.#area.setAttribute('class', 'area');
    const attributes = {
      class: 'spark',
      viewBox: `0 0 ${points - 1} 100`,
      preserveAspectRatio: 'none',
      'aria-hidden': 'true',
    };
    for (const [name, value] of Object.entries(attributes)) svg.setAttribute(name, value);
    svg.replaceChildren(this.#area, this.#line);
  }

  /** @param {number | null} [value] */
  add(value) {
    this.show([...this.#values, isNumber(value) ? Math.max(value, 0) : null]);
  }

  clear() {
    this.show([]);
  }

  /** @param {(number | null)[]} values */
  show(values) {
    this.#values = values.slice(-this.#points);
    const peak = Math.max(...this.#values.map((value) => value ?? 0));
    const top = peak * 1.15 || 1;
    const offset = this.#points - this.#values.length;
    const points = this.#values.flatMap((value, index) =>
      value === null ? [] : [[offset + index, (98 - (value / top) * 94).toFixed(1)]],
    );
    const line = points.map(([x, y], index) => `${index === 0 ? 'M' : 'L'}${x} ${y}`).join('');
    this.#line.setAttribute('d', line);
    this.#area.setAttribute('d', line && `${line}L${points.at(-1)?.[0]} 100L${points[0][0]} 100Z`);
  }
}

/**
 * Copies through a text field: the Clipboard API needs HTTPS or localhost.
 * @param {string} text
 */
function copyFromField(text) {
  const field = element('textarea', { readonly: '', 'aria-hidden': 'true', class: 'skip' });
  field.value = text;
  // Nothing outside a modal dialog can be selected.
  (document.querySelector('dialog[open]') ?? document.body).append(field);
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
  button.dataset.label ??= button.textContent;
  const { label } = button.dataset;
  let copied;
  try {
    await navigator.clipboard.writeText(text);
    copied = true;
  } catch {
    copied = copyFromField(text);
    button.focus();
  }
  button.textContent = copied ? 'Copied' : 'Copy failed';
  setTimeout(() => {
    button.textContent = label;
  }, 1500);
}
