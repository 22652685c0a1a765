// The form in a lot's sheet, with which a bidder leaves, changes or cancels a maximum.
import { fieldAmount, formatAmount, parseAmount } from './amounts.js';
import { sumText } from './cost-text.js';
import { costAt } from './lot-cost.js';
import { bidAbove, bidWithin, keptMaximum, lowestMaximum } from './lot-steps.js';
import { withUnit } from './lot-units.js';
import { ReadingTime } from './press.js';
import { sentenceOf } from './room-requests.js';
import { find, setText, showNote } from './ui.js';

/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/** @typedef {{lot: Lot, terms: Sale}} Shown */

/** A tap this soon after the sheet has opened is the second half of a double tap. */
const OPENING_MS = 500;

/**
 * @param {number} amount
 * @param {Shown} shown
 */
const amountText = (amount, { lot, terms }) => withUnit(formatAmount(amount, terms), lot);

export class MaximumForm {
  #form = find('#max-form');
  #field = find('#max-amount', HTMLInputElement);
  #note = find('#max-note');
  /** @type {Shown | null} */
  #shown = null;
  /**
   * The amount on the button.
   * @type {number | null}
   */
  #offered = null;
  #isSending = false;
  #opening = new ReadingTime(OPENING_MS, () => this.#paint());
  #sale;
  #bids;

  /**
   * @param {SaleState} sale
   * @param {Bids} bids
   */
  constructor(sale, bids) {
    this.#sale = sale;
    this.#bids = bids;
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      this.#leave();
    });
    this.#form.addEventListener('click', (event) => this.#dropEarlyTap(event), { capture: true });
    this.#field.addEventListener('input', () => this.#paint());
    find('#max-cancel').addEventListener('click', () => this.#cancel());
    find('#max-up').addEventListener('click', () => this.#step(bidAbove));
    find('#max-down').addEventListener('click', () => this.#step((amount, ...of) => bidWithin(amount - 1, ...of)));
  }

  /**
   * Starts afresh, with the bidder's maximum or the lowest one.
   * @param {Lot} lot
   * @param {Sale} terms
   */
  reset(lot, terms) {
    this.#field.value = fieldAmount(this.#bids.maxOf(lot) ?? lowestMaximum(lot, terms, null), terms);
    showNote(this.#note, '');
    this.#opening.restart();
  }

  /** @param {MouseEvent} event */
  #dropEarlyTap(event) {
    const isByKey = event.detail === 0;
    if (isByKey || this.#opening.isOver(event.timeStamp)) return;
    event.preventDefault();
    event.stopPropagation();
  }

  /**
   * @param {Lot} lot
   * @param {Sale} terms
   */
  show(lot, terms) {
    this.#shown = { lot, terms };
    this.#paint();
  }

  #paint() {
    if (!this.#shown) return;
    const { lot, terms } = this.#shown;
    const own = this.#bids.maxOf(lot);
    const amount = keptMaximum(parseAmount(this.#field.value, terms) ?? 0, terms);
    const obstacle = this.#obstacle(amount, this.#shown);
    this.#offered = obstacle ? null : amount;
    this.#form.hidden = !this.#bids.mayBid || lot.state === 'closed';
    setText('#max-label', withUnit('Your maximum', lot));
    setText('#max-send', obstacle || `Leave a maximum of ${amountText(amount, this.#shown)}`);
    const isOpening = !this.#opening.isOver();
    for (const name of ['up', 'down', 'cancel']) find(`#max-${name}`).ariaDisabled = String(isOpening);
    find('#max-send').ariaDisabled = String(Boolean(obstacle) || this.#isSending || isOpening);
    find('#max-cancel').hidden = lot.state !== 'waiting' || own === null;
    this.#showCost(amount, this.#shown);
  }

  /**
   * Why the amount cannot be left; empty if nothing prevents it.
   * @param {number} amount
   * @param {Shown} shown
   */
  #obstacle(amount, shown) {
    const { lot, terms } = shown;
    const own = this.#bids.maxOf(lot);
    const lowest = lowestMaximum(lot, terms, own);
    if (amount === 0) return 'Enter an amount';
    if (amount === own) return `Your maximum is ${amountText(own, shown)}`;
    if (lot.state === 'open' && this.#sale.isPaused) return 'The sale is paused';
    return amount < lowest ? `Enter at least ${amountText(lowest, shown)}` : '';
  }

  /**
   * @param {number} amount
   * @param {Shown} shown
   */
  #showCost(amount, { lot, terms }) {
    const hasCommission = this.#bids.hasCommission(lot);
    const keepsCommission = hasCommission && amount === this.#bids.maxOf(lot);
    const cost = costAt(amount, lot, terms, !keepsCommission);
    const sum = amount > 0 ? sumText(cost, lot, terms) : '';
    setText('#max-total', sum && `You pay at most ${formatAmount(cost.total, terms)}`);
    setText('#max-sum', sum);
    const lastStep = bidWithin(amount, lot, terms);
    const stepHint =
      lastStep < amount ? `Bids rise in steps, so yours may stop at ${formatAmount(lastStep, terms)}.` : '';
    const feeHint = hasCommission && terms.online_fee ? 'If you change your bid here, the online fee applies.' : '';
    setText('#max-step', [stepHint, feeHint].filter(Boolean).join(' '));
  }

  /** @param {(amount: number, lot: Lot, terms: Sale) => number} move */
  #step(move) {
    if (!this.#shown) return;
    const { lot, terms } = this.#shown;
    const moved = move(parseAmount(this.#field.value, terms) ?? 0, lot, terms);
    const lowest = lowestMaximum(lot, terms, this.#bids.maxOf(lot));
    this.#field.value = fieldAmount(Math.max(moved, lowest), terms);
    this.#paint();
  }

  #leave() {
    const offered = this.#offered;
    if (offered === null) return;
    this.#send(async (shown) => {
      const { lot, amount } = await this.#bids.leaveMax(shown.lot.lot, offered);
      return `We will bid up to ${amountText(amount, shown)} for you on lot ${lot}.`;
    });
  }

  #cancel() {
    this.#send(async ({ lot }) => {
      await this.#bids.cancelMax(lot.lot);
      return `Your maximum on lot ${lot.lot} is cancelled.`;
    });
  }

  /** @param {(shown: Shown) => Promise<string>} request resolves to the confirmation */
  async #send(request) {
    if (this.#isSending || !this.#shown) return;
    const sending = request(this.#shown);
    this.#isSending = true;
    showNote(this.#note, '');
    this.#paint();
    try {
      showNote(this.#note, await sending, 'good');
    } catch (error) {
      showNote(this.#note, sentenceOf(error));
    }
    this.#isSending = false;
    this.#paint();
    this.#note.scrollIntoView({ block: 'nearest' });
  }
}
