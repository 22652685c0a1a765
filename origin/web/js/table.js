// Cells of the console's tables.
import { formatAmount } from './amounts.js';
import { element } from './ui.js';

/** @import { Lot, Sale } from '../sdk/types.js' */

/** @param {(Node | string)[]} children */
export const cell = (...children) => element('td', {}, ...children);

/** @param {string} text */
export const figureCell = (text) => element('td', { class: 'amount' }, text);

/**
 * @param {number | null | undefined} amount
 * @param {Sale} terms
 */
export const amountCell = (amount, terms) => figureCell(typeof amount === 'number' ? formatAmount(amount, terms) : '');

/**
 * A row that begins with a lot's number and its title, which opens the lot's dialog.
 * @param {Lot} lot
 * @param {HTMLElement[]} cells
 */
export function lotTableRow({ lot, title }, ...cells) {
  const edit = element('button', { type: 'button', class: 'link', 'data-lot': lot }, title);
  return element('tr', { 'data-id': lot }, element('th', { scope: 'row' }, lot), cell(edit), ...cells);
}
