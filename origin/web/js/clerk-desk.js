// The lot in front of the clerk, and the record of what the console showed when a key was pressed.
import { formatAmount } from './amounts.js';
import { OUTCOMES, SOURCES, UNNAMED, bidderText, joined, leaderText } from './lot-text.js';
import { LotHeading } from './lot-view.js';
import { ReadingTime } from './press.js';
import { find, setText } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Book } from './clerk-book.js' */

/**
 * What the clerk had on the screen. `isRead` is false if the bidding had only just changed.
 * @typedef {{lot: Lot, terms: Sale, paddle: string, isRead: boolean}} Seen
 */

/** Time to notice a bid and hold back a key that is already on its way. */
const READING_MS = 600;

/**
 * @param {string} selector
 * @param {boolean} isAvailable
 * @param {string} hint
 */
function showKey(selector, isAvailable, hint) {
  find(selector).ariaDisabled = String(!isAvailable);
  setText(`${selector} small`, hint);
}

/**
 * @param {string} text
 * @param {string} tone
 */
function setReserve(text, tone) {
  setText('#reserve', text);
  find('#reserve').className = tone;
}

/**
 * What the key for undo would do; empty for nothing.
 * @param {Lot} lot
 * @param {string} price
 */
function undoHint(lot, price) {
  if (lot.state === 'open' && lot.bid !== null) return `The bid of ${price}`;
  if (lot.state === 'closed' && lot.outcome !== 'withdrawn') return 'Reopen the lot';
  return '';
}

export class Desk {
  /** @type {{lot: Lot, terms: Sale} | null} */
  #shown = null;
  /**
   * An open lot that this clerk has picked in place of `current`.
   * @type {{lot: string, current: string | null} | null}
   */
  #picked = null;
  #paddle = find('#paddle', HTMLInputElement);
  #reading = new ReadingTime(READING_MS, () => this.#showKeys());
  #heading;
  #book;

  /**
   * @param {Room} room
   * @param {Book} book
   */
  constructor(room, book) {
    this.#heading = new LotHeading(room);
    this.#book = book;
    book.sale.watch(() => this.#show());
    this.#paddle.addEventListener('input', () => this.#showKeys());
  }

  get lot() {
    const { sale } = this.#book;
    if (this.#picked?.current !== sale.terms?.current) this.#picked = null;
    return sale.lot(this.#picked?.lot) ?? sale.current ?? sale.featured;
  }

  /**
   * Shows a lot on this console alone, until the sale moves on.
   * @param {string | null} lot null for the current one
   */
  pick(lot) {
    const { sale } = this.#book;
    this.#picked = lot === null ? null : { lot, current: sale.terms?.current ?? null };
    sale.repaint();
  }

  get paddle() {
    return this.#paddle.value.trim();
  }

  set paddle(text) {
    this.#paddle.value = text;
    this.#showKeys();
  }

  /**
   * @param {Event} event
   * @returns {Seen | null}
   */
  look({ timeStamp }) {
    return this.#shown && { ...this.#shown, paddle: this.paddle, isRead: this.#reading.isOver(timeStamp) };
  }

  #show() {
    const { lot } = this;
    const { terms } = this.#book.sale;
    this.#heading.show(lot, terms);
    this.#shown = lot && terms ? { lot, terms } : null;
    // The reading time also starts again when the clerk returns from another tab of the console.
    this.#reading.show(JSON.stringify([lot?.lot, lot?.state, lot?.bid, lot?.minimum, find('#rostrum').hidden]));
    if (!lot || !terms) return;

    const isOpen = lot.state === 'open';
    const source = isOpen ? (lot.source ?? '') : '';
    const price = lot.outcome && lot.outcome !== 'sold' ? '' : formatAmount(lot.price, terms);
    const [standing, detail] = this.#standingLines(lot);
    find('#bidding').dataset.source = source;
    setText('#standing', standing);
    setText('#standing-detail', detail);
    setText('#price', price);
    setText('#ask', lot.state === 'closed' ? '–' : formatAmount(lot.minimum, terms));
    find('#summary').dataset.source = source;
    setText('#summary', isOpen ? joined(`Lot ${lot.lot}`, price, leaderText(lot)) : '');
    this.#showReserve(lot, terms);
    this.#showKeys();
  }

  /** @param {Lot} lot */
  #standingLines(lot) {
    const secrets = this.#book.secretsOf(lot);
    const limit = secrets?.over_limit && secrets.leader === lot.leader ? 'OVER THE LIMIT' : null;
    const bidder = joined(bidderText(lot.leader), this.#book.nameOfLeader(lot), limit);
    if (lot.outcome === 'sold') {
      return ['Sold', lot.leader === UNNAMED ? 'Type the buyer’s paddle, then Enter' : bidder];
    }
    if (lot.outcome) return [OUTCOMES[lot.outcome], ''];
    if (lot.state === 'waiting') return ['Not open yet', 'N opens it'];
    return lot.source ? [`${SOURCES[lot.source]} bid`, bidder] : ['No bids yet', ''];
  }

  /**
   * @param {Lot} lot
   * @param {Sale} terms
   */
  #showReserve(lot, terms) {
    const secrets = this.#book.secretsOf(lot);
    const amount = secrets?.reserve ? `Reserve ${formatAmount(secrets.reserve, terms)}` : '';
    if (!amount) {
      setReserve(secrets ? 'No reserve' : '', '');
    } else if (lot.state !== 'open') {
      setReserve(amount, '');
    } else if (lot.reserve_met) {
      setReserve(`${amount} met`, 'good');
    } else {
      setReserve(`${amount} not met`, 'warn');
    }
  }

  /** Each key says what it would do now. */
  #showKeys() {
    if (!this.#shown) return;
    const { lot, terms } = this.#shown;
    const isOpen = lot.state === 'open';
    const isRead = this.#reading.isOver();
    const ask = formatAmount(lot.minimum, terms);
    const price = formatAmount(lot.price, terms);
    const paddle = bidderText(this.paddle || null);
    const wouldSell = lot.bid !== null && lot.reserve_met;
    const hammerHint = wouldSell ? `Sell at ${price}` : 'Close unsold';
    const undone = undoHint(lot, price);
    const awaitsHammer = isOpen && !lot.closes_at;
    const [next] = this.#book.sale.waiting;
    showKey('#floor', isOpen, isOpen ? joined(ask, paddle) : '');
    showKey('#phone', isOpen, isOpen ? joined(ask, paddle || 'Paddle first') : '');
    showKey('#warn', isOpen, isOpen && lot.warning ? 'Given' : '');
    showKey('#hammer', isOpen && isRead, isOpen ? hammerHint : '');
    showKey('#undo', undone !== '' && isRead, undone);
    showKey('#next-lot', Boolean(next) && !awaitsHammer, next ? `Open lot ${next.lot}` : '');
    find('#pass').ariaDisabled = String(!isOpen || !isRead);
  }
}
