// The lists around the clerk's desk: the next lots, the book, the bids, and what is left undone.
import { formatAmount } from './amounts.js';
import { lacksBuyer } from './lot-buyer.js';
import { SOURCES, bidderText, joined, rangeText } from './lot-text.js';
import { lotRow, mark } from './lot-view.js';
import { onClickOf, patch } from './patch.js';
import { element, find, setText } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Book } from './clerk-book.js' */
/** @import { Desk } from './clerk-desk.js' */
/** @import { ClerkLot } from './types.js' */

const NEXT_SHOWN = 6;
const REMINDERS_SHOWN = 4;

/**
 * A lot's maximums. One that has not bid yet has a button with `data-remove`.
 * @param {ClerkLot | undefined} lot
 * @param {Sale} terms
 */
export function maximumRows(lot, terms) {
  if (!lot) return [];
  return lot.maximums.map(({ seq, subject, name, amount, channel, has_bid: hasBid }) => {
    const detail = joined(name, channel === 'commission' && 'Commission');
    const bidder = element('span', {}, bidderText(subject), element('small', {}, detail));
    const isSpent = lot.bid !== null && subject !== lot.leader && amount < lot.minimum;
    const row = element('li', { 'data-id': seq, class: isSpent ? 'spent' : null }, bidder);
    row.append(element('b', {}, formatAmount(amount, terms)));
    if (!hasBid && lot.state !== 'closed') {
      const label = `Remove the maximum of ${bidderText(subject)}`;
      const attributes = { type: 'button', class: 'remove', 'data-remove': seq, 'data-of': lot.lot };
      row.append(element('button', { ...attributes, 'aria-label': label, title: label }, '×'));
    }
    return row;
  });
}

/**
 * @param {ClerkLot | undefined} lot
 * @param {Sale} terms
 */
function historyRows(lot, terms) {
  return (lot?.history ?? []).map(({ seq, subject, amount, source }) => {
    const bidder = element(
      'span',
      { class: 'from' },
      joined(SOURCES[source], bidderText(subject).replace('Paddle ', '')),
    );
    return element(
      'li',
      { 'data-source': source, 'data-id': seq },
      bidder,
      element('b', {}, formatAmount(amount, terms)),
    );
  });
}

/**
 * A line with a button for each of the first few lots; none without lots.
 * @param {string} text
 * @param {Lot[]} lots
 * @param {(name: string) => Record<string, string>} attributesOf
 */
function reminder(text, lots, attributesOf) {
  if (lots.length === 0) return [];
  const line = element('p', { 'data-id': text }, text);
  for (const { lot } of lots.slice(0, REMINDERS_SHOWN)) {
    line.append(
      element('button', { type: 'button', class: 'small', 'data-id': lot, ...attributesOf(lot) }, `Lot ${lot}`),
    );
  }
  if (lots.length > REMINDERS_SHOWN) line.append(`and ${lots.length - REMINDERS_SHOWN} more`);
  return [line];
}

/**
 * @param {Room} room
 * @param {Book} book
 * @param {Desk} desk
 */
export function showLists(room, book, desk) {
  const { sale } = book;
  onClickOf(find('#reminders'), 'pick', (name) => desk.pick(name));
  sale.watch(() => {
    const { terms, lots } = sale;
    const { lot } = desk;
    if (!terms || find('#rostrum').hidden) return;
    const secrets = lot && book.secretsOf(lot);
    patch(find('#book'), maximumRows(secrets, terms));
    patch(find('#history'), historyRows(secrets, terms));

    const next = sale.waiting.filter((other) => other !== lot).slice(0, NEXT_SHOWN);
    const rows = next.map((other) => {
      const [top] = book.secretsOf(other)?.maximums ?? [];
      const marks = top ? [mark(`Book ${formatAmount(top.amount, terms)}`)] : [];
      return lotRow(other, room, rangeText(other, terms), ...marks);
    });
    patch(find('#next'), rows);
    setText('#progress', `${lots.filter(({ state }) => state === 'closed').length} of ${lots.length} closed`);

    const alsoOpen = sale.open.filter((other) => other !== lot);
    const unnamed = lots.filter((other) => other !== lot && lacksBuyer(other));
    patch(find('#reminders'), [
      ...reminder('Also open:', alsoOpen, (name) => ({ 'data-pick': name })),
      ...reminder('No buyer yet:', unnamed, (name) => ({ 'data-lot': name, 'data-field': 'buyer' })),
    ]);
  });
}
