// The sheet with a lot's details: its photos, its texts, and the form for a maximum.
import { formatAmount } from './amounts.js';
import { Gallery } from './bidder-gallery.js';
import { MaximumForm } from './bidder-maximum.js';
import { OUTCOMES, estimateText, joined, publicPrice, scheduleText, stepText } from './lot-text.js';
import { quantityText, wholeText } from './lot-units.js';
import { onClickOf } from './patch.js';
import { find, setText } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * @param {Lot} lot
 * @param {Sale} terms
 */
function priceText(lot, terms) {
  const amount = publicPrice(lot);
  const price = `${formatAmount(amount, terms)} ${wholeText(lot, terms, amount)}`.trim();
  if (lot.outcome) return lot.outcome === 'sold' ? `Sold for ${price}` : OUTCOMES[lot.outcome];
  return lot.leader === null ? `Starts at ${price}` : `Current bid ${price}`;
}

/**
 * Returns a function that opens the sheet for a lot.
 * @param {Room} room
 * @param {SaleState} sale
 * @param {Bids} bids
 * @param {(name: string) => void} choose puts an open lot above the bid button
 */
export function startSheet(room, sale, bids, choose) {
  const dialog = find('#lot-dialog', HTMLDialogElement);
  const condition = find('#condition', HTMLDetailsElement);
  const gallery = new Gallery(room);
  const form = new MaximumForm(sale, bids);
  let name = '';

  const paint = () => {
    const lot = sale.lot(name);
    const { terms } = sale;
    if (!dialog.open || !lot || !terms) return;
    gallery.show(lot);
    setText('#sheet-number', joined(`Lot ${lot.lot}`, quantityText(lot)));
    setText('#sheet-title', lot.title);
    setText('#sheet-facts', joined(priceText(lot, terms), stepText(lot, terms), scheduleText(lot)));
    setText('#sheet-estimate', estimateText(lot, terms));
    setText('#sheet-description', lot.description ?? '');
    condition.hidden = !lot.condition;
    setText('#condition-text', lot.condition ?? '');
    find('#choose').hidden = lot.state !== 'open' || find('#details').dataset.lot === name;
    form.show(lot, terms);
  };

  find('#choose').addEventListener('click', () => {
    dialog.close();
    choose(name);
  });
  onClickOf(dialog, 'close', () => dialog.close());
  sale.watch(paint);
  sale.whenReplaced(() => dialog.close());

  return (/** @type {string} */ wanted) => {
    const lot = sale.lot(wanted);
    const { terms } = sale;
    if (!lot || !terms) return;
    name = wanted;
    form.reset(lot, terms);
    condition.open = false;
    dialog.showModal();
    paint();
  };
}
