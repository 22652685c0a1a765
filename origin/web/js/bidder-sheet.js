// The sheet with a lot's details, in which a bidder leaves a maximum.
import { fieldAmount, formatAmount, parseAmount, roundDown, stepAbove } from './amounts.js';
import { OUTCOMES, estimateText, joined, scheduleText } from './lot-text.js';
import { photoOf } from './lot-view.js';
import { onClickOf, patch } from './patch.js';
import { sentenceOf } from './room-requests.js';
import { find, setText, showNote } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * @param {Lot} lot
 * @param {Sale} terms
 */
function priceText(lot, terms) {
  const price = formatAmount(lot.price, terms);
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
  const field = find('#max-amount', HTMLInputElement);
  const form = find('#max-form');
  const send = find('#max-send');
  const note = find('#max-note');
  let name = '';
  let isSending = false;
  /**
   * The amount on the button.
   * @type {number | null}
   */
  let offered = null;

  const paint = () => {
    const lot = sale.lot(name);
    const { terms } = sale;
    if (!dialog.open || !lot || !terms) return;
    patch(find('#sheet-photo'), photoOf(lot, room));
    setText('#sheet-number', `Lot ${lot.lot}`);
    setText('#sheet-title', lot.title);
    setText('#sheet-facts', joined(estimateText(lot, terms), priceText(lot, terms), scheduleText(lot)));
    setText('#sheet-description', lot.description ?? '');
    find('#choose').hidden = lot.state !== 'open' || find('#details').dataset.lot === name;
    form.hidden = !bids.mayBid || lot.state === 'closed';

    const typed = parseAmount(field.value, terms);
    const rounded = typed ? roundDown(typed, terms) : 0;
    const isSet = rounded === bids.maxOf(lot);
    offered = rounded > 0 && !isSet ? rounded : null;
    const wording = isSet ? 'Your maximum is' : 'Leave a maximum of';
    const label = `${wording} ${formatAmount(rounded, terms)}`;
    setText('#max-send', rounded > 0 ? label : 'Enter an amount');
    send.ariaDisabled = String(offered === null || isSending);
  };

  /**
   * The lowest step of the table with which a maximum can bid.
   * @param {Lot} lot
   * @param {Sale} terms
   */
  const lowest = (lot, terms) => stepAbove(lot.minimum - 1, terms);

  /** @param {(amount: number, terms: Sale) => number} move */
  const step = (move) => {
    const lot = sale.lot(name);
    const { terms } = sale;
    if (!lot || !terms) return;
    const moved = move(parseAmount(field.value, terms) ?? 0, terms);
    field.value = fieldAmount(Math.max(moved, lowest(lot, terms)), terms);
    paint();
  };

  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    const { terms } = sale;
    if (offered === null || isSending || !terms) return;
    const sending = bids.leaveMax(name, offered);
    isSending = true;
    showNote(note, '');
    paint();
    try {
      const { lot, amount } = await sending;
      showNote(note, `We will bid up to ${formatAmount(amount, terms)} for you on lot ${lot}.`, 'good');
    } catch (error) {
      showNote(note, sentenceOf(error));
    }
    isSending = false;
    paint();
    note.scrollIntoView({ block: 'nearest' });
  });
  field.addEventListener('input', paint);
  find('#max-up').addEventListener('click', () => step(stepAbove));
  find('#max-down').addEventListener('click', () => step((amount, terms) => roundDown(amount - 1, terms)));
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
    field.value = fieldAmount(bids.maxOf(lot) ?? lowest(lot, terms), terms);
    showNote(note, '');
    dialog.showModal();
    paint();
  };
}
