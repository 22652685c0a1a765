// The lot in front of the clerk, and the record of what the console showed when a key was pressed.
import { formatAmount } from './amounts.js';
import { KeyGuard, READING_MS } from './clerk-guard.js';
import { wholeText } from './lot-units.js';
import { UNNAMED } from './lot-buyer.js';
import { OUTCOMES, SOURCES, bidderText, joined, leaderText } from './lot-text.js';
import { LotHeading } from './lot-view.js';
import { find, setText, timerText } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Book } from './clerk-book.js' */

/**
 * What the clerk had on the screen when a key went down, and that moment by the page's clock.
 * @typedef {{lot: Lot, terms: Sale, paddle: string, pressedAt: number}} Seen
 */

const COUNTDOWN_EVERY_MS = 100;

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
  guard = new KeyGuard();
  /** @type {{lot: Lot, terms: Sale} | null} */
  #shown = null;
  /**
   * An open lot that this clerk has picked in place of `current`.
   * @type {{lot: string, current: string | null} | null}
   */
  #picked = null;
  #paddle = find('#paddle', HTMLInputElement);
  #room;
  #heading;
  #book;

  /**
   * @param {Room} room
   * @param {Book} book
   */
  constructor(room, book) {
    this.#heading = new LotHeading(room);
    this.#room = room;
    this.#book = book;
    setInterval(() => this.#showCountdown(), COUNTDOWN_EVERY_MS);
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
    return this.#shown && { ...this.#shown, paddle: this.paddle, pressedAt: timeStamp };
  }

  #show() {
    const { lot } = this;
    const { terms } = this.#book.sale;
    this.#heading.show(lot, terms, this.#book.sale.isPaused);
    this.#shown = lot && terms ? { lot, terms } : null;
    this.#tellGuard(lot);
    if (!lot || !terms) return;

    const isOpen = lot.state === 'open';
    const source = isOpen ? (lot.source ?? '') : '';
    const price = lot.outcome && lot.outcome !== 'sold' ? '' : formatAmount(lot.price, terms);
    const [standing, detail] = this.#standingLines(lot);
    find('#bidding').dataset.source = source;
    setText('#standing', standing);
    setText('#standing-detail', detail);
    setText('#price', price);
    setText('#whole', price && wholeText(lot, terms));
    setText('#ask-step', lot.step && lot.state !== 'closed' ? `Step ${formatAmount(lot.step, terms)}` : '');
    setText('#ask', lot.state === 'closed' ? '–' : formatAmount(lot.minimum, terms));
    find('#summary').dataset.source = source;
    setText('#summary', isOpen ? joined(`Lot ${lot.lot}`, price, leaderText(lot)) : '');
    this.#showReserve(lot, terms);
    this.#showCountdown();
    this.#showKeys();
  }

  /** @param {Lot | undefined} lot */
  #tellGuard(lot) {
    // The reading time starts again when the clerk returns from another tab of the console.
    const inView = find('#rostrum').hidden ? undefined : lot;
    const secrets = inView && this.#book.secretsOf(inView);
    this.guard.show(inView, secrets?.maximums ?? [], performance.now());
    // It counts from the next frame: a hidden or stalled page shows nothing.
    requestAnimationFrame(() => {
      const now = performance.now();
      if (this.guard.painted(now)) this.#showKeysAt(now + READING_MS);
    });
  }

  /** @param {number} time */
  #showKeysAt(time) {
    const leftMs = time - performance.now();
    if (leftMs > 0) setTimeout(() => this.#showKeysAt(time), Math.ceil(leftMs));
    else this.#showKeys();
  }

  #showCountdown() {
    const lot = this.#shown?.lot;
    const endsAt = lot?.state === 'open' && lot.countdown ? lot.closes_at : null;
    const seconds = endsAt ? Math.ceil(Math.max(endsAt - this.#room.time, 0) / 1000) : null;
    const left = seconds === null ? '' : timerText(seconds);
    setText('#time-left', left && this.#book.sale.isPaused ? 'Paused' : left);
    setText('#count-down span', left ? 'Stop countdown' : 'Countdown');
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
    const now = performance.now();
    const isKnown = this.guard.knows(lot, now);
    const isSeen = this.guard.hasSeen(lot, { lot, pressedAt: now });
    const takesBids = isOpen && !this.#book.sale.isPaused;
    const ask = formatAmount(lot.minimum, terms);
    const price = formatAmount(lot.price, terms);
    const paddle = bidderText(this.paddle || null);
    const unsoldHint = lot.bid === null ? 'Close unsold' : 'Below the reserve';
    const hammerHint = lot.bid !== null && lot.reserve_met ? `Sell at ${price}` : unsoldHint;
    const undone = undoHint(lot, price);
    const awaitsHammer = isOpen && (!lot.closes_at || Boolean(lot.countdown));
    const [next] = this.#book.sale.waiting;
    showKey('#floor', takesBids, isOpen ? joined(ask, paddle) : '');
    showKey('#phone', takesBids, isOpen ? joined(ask, paddle || 'Paddle first') : '');
    showKey('#warn', isOpen, isOpen && lot.warning ? 'Given' : '');
    showKey('#hammer', takesBids && isSeen, isOpen ? hammerHint : '');
    showKey('#undo', undone !== '' && isKnown, undone);
    showKey('#next-lot', Boolean(next) && !awaitsHammer, next ? `Open lot ${next.lot}` : '');
    find('#pass').ariaDisabled = String(!isOpen || !isSeen);
    find('#to-room').ariaDisabled = String(!takesBids || lot.source !== 'online');
  }
}
