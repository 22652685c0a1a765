// The parts that the console's views are made of.
import { copy } from '../ui.js';
import { h } from './dom.js';

/** @import { Tone } from '../ui.js' */
/** @import { Child } from './types.js' */

/**
 * @param {string} title
 * @param {Child} summary
 * @param {Child[]} actions
 */
export const pageHead = (title, summary, ...actions) =>
  h(
    'div',
    { class: 'head' },
    h('div', { class: 'title' }, h('h1', {}, title), h('div', { class: 'note' }, summary)),
    h('div', { class: 'actions' }, actions),
  );

/**
 * @param {string} title
 * @param {Child[]} content
 */
export const card = (title, ...content) =>
  h('section', { class: 'card pad stack', 'aria-label': title }, h('h2', {}, title), content);

/**
 * @param {Child} text
 * @param {Tone} tone
 */
export const note = (text, tone = '') => h('p', { class: `note ${tone}` }, text);

/**
 * @param {string} text
 * @param {Tone} tone
 */
export const pill = (text, tone = '') => h('span', { class: `pill ${tone}` }, text);

/** @param {string[]} labels */
export const tags = (labels) =>
  h(
    'div',
    { class: 'tags' },
    labels.map((label) => h('span', { class: 'tag' }, label)),
  );

/**
 * @param {Tone} tone
 * @param {Child[]} text
 */
export const banner = (tone, ...text) => h('p', { class: `banner ${tone}`, role: tone === 'bad' && 'alert' }, text);

/** @param {string[]} nodes those that did not answer a question to the whole cluster */
export const unreachableBanner = (nodes) =>
  nodes.length > 0 && banner('warn', `No answer from ${nodes.join(', ')}, so this page may be incomplete.`);

/**
 * @param {string} title
 * @param {Child} advice
 */
export const emptyState = (title, advice) => h('div', { class: 'card empty' }, h('h2', {}, title), note(advice));

/** A part of a view that `render` fills once its data has come. */
export const pending = () => h('div', { class: 'stack' }, h('p', { class: 'note loading' }, 'Loading…'));

/**
 * @param {string} label
 * @param {() => unknown} onclick a failure is shown as a notice
 */
export const button = (label, onclick, style = '') => h('button', { type: 'button', class: style, onclick }, label);

/**
 * A button in a table, whose accessible name says which row it acts on.
 * @param {string} label
 * @param {string} subject
 * @param {() => unknown} onclick
 */
export const rowButton = (label, subject, onclick) =>
  h('button', { type: 'button', class: 'small', 'aria-label': `${label} ${subject}`, onclick }, label);

/**
 * @param {string} label
 * @param {string} href
 */
export const linkButton = (label, href, style = '') => h('a', { class: `button ${style}`, href }, label);

/** @param {Child[]} controls */
export const actions = (...controls) => h('div', { class: 'actions' }, controls);

/**
 * @param {string} key identifies the row from one refresh to the next
 * @param {Child[]} cells
 */
export const row = (key, ...cells) =>
  h(
    'tr',
    { 'data-key': key },
    cells.map((cell) => h('td', {}, cell)),
  );

/**
 * @param {string} label
 * @param {string[]} columns an empty one holds the rows' actions
 * @param {Child} rows
 */
export function table(label, columns, rows) {
  const headers = columns.map((column) => h('th', { scope: 'col' }, column || h('span', { class: 'skip' }, 'Actions')));
  return h(
    'div',
    { class: 'card table', role: 'group', 'aria-label': label, tabindex: 0 },
    h('table', {}, h('thead', {}, h('tr', {}, headers)), h('tbody', {}, rows)),
  );
}

/**
 * @param {Record<string, string>} values by label
 * @param {'tiles' | 'stats'} style
 */
export const figures = (values, style = 'tiles') =>
  h(
    'dl',
    { class: style },
    Object.entries(values).map(([label, value]) => h('div', {}, h('dt', {}, label), h('dd', {}, value))),
  );

/**
 * Text to paste elsewhere.
 * @param {string} label
 * @param {string} text
 * @param {Child} [extra] another control
 */
export function copyable(label, text, extra) {
  const field = h('input', { class: 'mono', readonly: true, value: text });
  field.onfocus = () => field.select();
  const copier = button('Copy', () => copy(text, copier), 'small');
  copier.title = label;
  return h('div', { class: 'copy' }, h('label', {}, label, field), actions(copier, extra));
}

/**
 * @param {string} label
 * @param {string} href
 */
export const copyableLink = (label, href) =>
  copyable(
    label,
    href,
    h('a', { class: 'button small', href, target: '_blank', 'aria-label': `Open ${label}` }, 'Open'),
  );
