// Decides whether the clerk knew the bidding when a key went down. Times are arguments, in milliseconds.
//
// The clerk knows what has been on the screen for the reading time, and what follows from the clerk's own keys.

/** @import { Lot } from '../sdk/types.js' */
/** @import { ClerkLot, Maximum } from './types.js' */

/** Time to notice a bid and hold back a key that is already on its way. */
export const READING_MS = 600;

/**
 * What an action of this console has done.
 * @typedef {object} OwnAction
 * @property {number} pressedAt when its key went down
 * @property {number} seq its entry in the log
 * @property {Lot} before the lot when it was sent
 * @property {boolean} wasKnown whether the clerk knew that lot, which one in a dialog need not
 * @property {ClerkLot} after the lot as it was fetched afterwards
 */

/**
 * Equal for two versions of a lot in which each key means the same.
 * @param {Lot | undefined} lot
 */
const biddingOf = (lot) => JSON.stringify([lot?.sale, lot?.lot, lot?.state, lot?.bid, lot?.minimum]);

export class KeyGuard {
  /** @type {Lot | undefined} */
  #shown;
  /** When the bidding on the screen counts as read. */
  #readAt = Infinity;
  /**
   * The maximums that the book has shown for this lot, by `seq`.
   * @type {Map<number, {maximum: Maximum, readAt: number}>}
   */
  #book = new Map();
  /**
   * The outcome of this console's last action, unless something else had a part in it.
   * @type {{lot: Lot, expectedAt: number, isLedByHouse: boolean} | null}
   */
  #own = null;
  /**
   * The ask that the clerk knew before the last change, unless the internet led then.
   * @type {number | null}
   */
  #askBefore = null;

  /**
   * Takes what the console is about to show.
   * @param {Lot | undefined} lot undefined while the desk is out of view
   * @param {Maximum[]} maximums
   * @param {number} now
   */
  show(lot, maximums, now) {
    const before = this.#shown;
    const isSameLot = lot?.lot === before?.lot && lot?.sale === before?.sale;
    if (!isSameLot) this.#book.clear();
    for (const maximum of maximums) {
      if (!this.#book.has(maximum.seq)) this.#book.set(maximum.seq, { maximum, readAt: Infinity });
    }
    if (biddingOf(lot) !== biddingOf(before)) {
      const knewAsk = before && isSameLot && before.source !== 'online' && this.knows(before, now);
      this.#askBefore = knewAsk ? before.minimum : null;
      this.#readAt = Infinity;
      if (!lot || lot.revision > (this.#own?.lot.revision ?? 0)) this.#own = null;
    }
    this.#shown = lot;
  }

  /**
   * Starts the reading time of all that is new, once it is really on the screen. Returns whether anything was.
   * @param {number} now
   */
  painted(now) {
    const unread = [...this.#book.values()].filter(({ readAt }) => readAt === Infinity);
    for (const entry of unread) entry.readAt = now + READING_MS;
    const isNewBidding = this.#readAt === Infinity;
    if (isNewBidding) this.#readAt = now + READING_MS;
    return isNewBidding || unread.length > 0;
  }

  /** @param {OwnAction} action */
  acted({ pressedAt, seq, before, wasKnown, after }) {
    this.#own = null;
    const answers = after.history.filter((bid) => bid.seq > seq);
    const earlier = after.history.find((bid) => bid.seq < seq);
    const wasOvertaken = (earlier?.seq ?? 0) > (before.bid ?? 0);
    // The house's answers are the entries right behind their cause. Any other entry is somebody else's.
    const hasOnlyAnswers = after.revision === seq + answers.length && answers.every(({ source }) => source === 'max');
    const hidesUnreadBid = !wasKnown && earlier !== undefined && !after.history.some((bid) => bid.seq === seq);
    if (wasOvertaken || hidesUnreadBid || !hasOnlyAnswers) return;
    const ownMaximum = after.maximums.find((maximum) => maximum.seq === seq);
    const forOthers = answers.filter(({ subject }) => subject !== ownMaximum?.subject);
    const expectedAt = Math.max(pressedAt, ...forOthers.map((bid) => this.#foreseenAt(bid)));
    this.#own = { lot: after, expectedAt, isLedByHouse: answers.length > 0 };
  }

  /**
   * Whether a key that went down at `pressedAt` can have been meant for the lot as it stands.
   * @param {Lot} lot
   * @param {number} pressedAt
   */
  knows(lot, pressedAt) {
    return this.#hasRead(lot, pressedAt) || this.#expects(lot, pressedAt);
  }

  /**
   * Whether the clerk had seen the lot's leading bid. To expect the house's answer is not to have seen it.
   * @param {Lot} lot
   * @param {{lot: Lot, pressedAt: number}} seen the screen when the key went down
   */
  hasSeen(lot, { lot: onScreen, pressedAt }) {
    if (biddingOf(lot) !== biddingOf(onScreen)) return false;
    return this.#hasRead(lot, pressedAt) || (this.#expects(lot, pressedAt) && !this.#own?.isLedByHouse);
  }

  /**
   * Whether the clerk can have meant to give the room this internet bid. One at the ask that the clerk knew needs no
   * reading time, unless it follows another internet bid, for which the key may have been meant.
   * @param {Lot} lot
   * @param {{lot: Lot, pressedAt: number}} seen the screen when the key went down
   */
  mayReplace(lot, seen) {
    const isAtKnownAsk = biddingOf(lot) === biddingOf(this.#shown) && lot.price === this.#askBefore;
    return this.hasSeen(lot, seen) || (isAtKnownAsk && biddingOf(lot) === biddingOf(seen.lot));
  }

  /**
   * @param {Lot} lot
   * @param {number} at
   */
  #hasRead(lot, at) {
    return biddingOf(lot) === biddingOf(this.#shown) && at >= this.#readAt;
  }

  /**
   * @param {Lot} lot
   * @param {number} at
   */
  #expects(lot, at) {
    return this.#own !== null && biddingOf(lot) === biddingOf(this.#own.lot) && at >= this.#own.expectedAt;
  }

  /**
   * From when the book has told the clerk that the house would make this bid; `Infinity` if it has not.
   * @param {ClerkLot['history'][number]} bid
   */
  #foreseenAt({ subject, amount }) {
    const entries = [...this.#book.values()];
    const covering = entries.filter(({ maximum }) => maximum.subject === subject && maximum.amount >= amount);
    return Math.min(...covering.map(({ readAt }) => readAt));
  }
}
