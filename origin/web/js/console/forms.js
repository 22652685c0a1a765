// Labelled fields, and forms that show why they were refused.
import { validName } from '../../sdk/request.js';
import { explain } from './api.js';
import { h, render } from './dom.js';
import { actions, banner } from './widgets.js';

/** @import { Attributes } from './dom.js' */
/** @import { Child } from './types.js' */

const VERBATIM = { autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false' };
const LIFETIMES = { '1h': '1 hour', '12h': '12 hours', '7d': '7 days', '30d': '30 days', '365d': '1 year' };
let fieldCount = 0;

/** @param {Attributes} attributes */
export const input = (attributes = {}) => h('input', { ...VERBATIM, ...attributes });

/** @param {Attributes} attributes */
export const textarea = (attributes = {}) => h('textarea', { ...VERBATIM, rows: 2, ...attributes });

/**
 * @param {Record<string, string>} labels by value
 * @param {string} [chosen]
 */
export const select = (labels, chosen) =>
  h(
    'select',
    {},
    Object.entries(labels).map(([value, label]) => h('option', { value, selected: value === chosen }, label)),
  );

/** @param {keyof typeof LIFETIMES} chosen */
export const lifetimeSelect = (chosen) => select(LIFETIMES, chosen);

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child} [hint]
 */
export function field(label, control, hint) {
  fieldCount += 1;
  control.id = `field-${fieldCount}`;
  if (hint) control.setAttribute('aria-describedby', `${control.id}-hint`);
  return h(
    'div',
    { class: 'field' },
    h('label', { for: control.id }, label),
    control,
    hint && h('p', { class: 'hint', id: `${control.id}-hint` }, hint),
  );
}

/**
 * A checkbox or a radio button with its text.
 * @param {HTMLInputElement} control
 * @param {string} label
 * @param {string} [hint]
 */
export const option = (control, label, hint) =>
  h('label', { class: 'option' }, control, h('span', {}, label, hint && h('span', { class: 'hint' }, hint)));

/**
 * @param {{value: string}} control
 * @param {string} separator
 */
export const listIn = ({ value }, separator) =>
  value
    .split(separator)
    .map((item) => item.trim())
    .filter(Boolean);

/**
 * The stream name in a field. Throws if it is not valid.
 * @param {HTMLInputElement} control
 */
export function streamNameIn(control) {
  const name = control.value.trim();
  if (validName(name)) return name;
  control.focus();
  throw new Error('Letters, digits and . _ ~ - only, in up to 8 segments separated by /.');
}

/**
 * The API's refusals begin with a key. Focuses the field of that name, and returns the text with its label instead.
 * @param {HTMLFormElement} refused
 * @param {string} text
 */
function pointAtField(refused, text) {
  const [key] = text.split(':');
  const control = refused.elements.namedItem(key);
  if (!(control instanceof HTMLInputElement || control instanceof HTMLTextAreaElement)) return text;
  control.focus();
  return (control.labels?.[0]?.textContent ?? key) + text.slice(key.length);
}

/**
 * @typedef {object} FormOptions
 * @property {Child} content
 * @property {string} action the submit button's label
 * @property {() => unknown} submit what it throws is shown in the form
 * @property {boolean} [isDestructive]
 * @property {Child} [cancel]
 */

/** @param {FormOptions} options */
export function form({ content, action, submit, isDestructive, cancel }) {
  const refusal = h('div', { class: 'stack' });
  const submitter = h('button', { class: isDestructive ? 'stop' : 'main' }, action);
  const created = h(
    'form',
    { class: 'stack' },
    content,
    h('div', { class: 'stack outcome' }, refusal, actions(submitter, cancel)),
  );
  created.addEventListener('submit', async (event) => {
    event.preventDefault();
    // Not `disabled`, which would drop the focus.
    if (submitter.ariaDisabled) return;
    submitter.ariaDisabled = 'true';
    render(refusal);
    try {
      await submit();
    } catch (error) {
      render(refusal, banner('bad', pointAtField(created, explain(error))));
      refusal.scrollIntoView({ block: 'nearest' });
      // Its dialog was closed meanwhile, so the page must report the failure.
      if (!created.isConnected) throw error;
    } finally {
      submitter.ariaDisabled = null;
    }
  });
  return created;
}
