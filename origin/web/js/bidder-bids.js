// A bidder's own part in a sale: sends bids and maximums, and knows where they stand.
import { Receipts } from './receipts.js';
import { on } from './room-page.js';
import { sentence } from './room-requests.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Receipt, Standing } from '../sdk/types.js' */

/** Time for a new connection to repeat the bidder's standings. Those that it does not repeat are dropped. */
const STANDINGS_DUE_MS = 5000;

/** @type {Partial<Record<string, string>>} */
const REFUSALS = {
  closed: 'Too late: the lot is closed.',
  'not-open': 'The lot is not open yet.',
  paused: 'The sale is paused. Bid again when it goes on.',
  'already-leading': 'Your bid already leads.',
  'over-limit': 'That would exceed your bidding limit. The auction house can raise it.',
  'too-many': 'Too many bids at once. Try again in a moment.',
};

const CANCEL_REFUSALS = {
  ...REFUSALS,
  conflict: 'Too late: the lot is open, so your maximum stands.',
  'not-found': 'You have no maximum on this lot.',
};

export class Bids {
  /** @type {Receipts | null} */
  receipts = null;
  /** Another account has this bidder's paddle in this sale. */
  isPaddleTaken = false;
  /** @type {Map<string, Standing>} */
  #standings = new Map();
  /**
   * Lots on which the clerk has taken back this bidder's last bid, with its amount.
   * @type {Map<string, number>}
   */
  #retracted = new Map();
  /** The number of the sale to which `#retracted` and `isPaddleTaken` belong. */
  #sale = 0;
  #expiry = 0;
  #room;
  #onChange;

  /**
   * @param {Room} room
   * @param {string} stream
   * @param {() => void} onChange
   */
  constructor(room, stream, onChange) {
    this.#room = room;
    this.#onChange = onChange;
    on(room, 'standing', (message) => {
      if (message.retracted) this.#standings.delete(message.lot);
      else this.#standings.set(message.lot, /** @type {any} */ (message));
      onChange();
    });
    on(room, 'retraction', ({ lot, bids }) => {
      const last = this.receipts?.all.findLast((receipt) => receipt.lot === lot);
      if (last && bids.includes(last.seq)) this.#retracted.set(lot, last.amount);
      onChange();
    });
    on(room, 'lot', ({ lot, state }) => {
      if (state === 'waiting') this.#retracted.delete(lot);
    });
    on(room, 'sale', ({ sale }) => {
      if (this.#sale && sale !== this.#sale) {
        this.#retracted.clear();
        this.isPaddleTaken = false;
      }
      this.#sale = sale;
    });
    on(room, 'paddle-taken', () => {
      this.isPaddleTaken = true;
      this.#standings.clear();
      onChange();
    });
    on(room, 'reset', () => this.#standings.clear());
    on(room, 'state', () => {
      clearTimeout(this.#expiry);
      if (room.state !== 'open') return;
      this.isPaddleTaken = false;
      if (room.client.subject) this.receipts ??= new Receipts(stream, room.client.subject);
      this.#expireStandings();
    });
    window.addEventListener('storage', () => {
      this.receipts?.load();
      onChange();
    });
  }

  get mayBid() {
    return this.#room.client.rights.includes('bid') && !this.isPaddleTaken;
  }

  /** @param {Lot} lot */
  maxOf(lot) {
    return this.#standingIn(lot)?.max ?? null;
  }

  /**
   * Whether the bidder's maximum, or their last bid on this page, is the lot's price.
   * @param {Lot} lot
   */
  hasOfferedPrice(lot) {
    const last = this.receipts?.all.at(-1);
    const isOfThisSale = (last?.time ?? 0) >= (lot.opens_at ?? Infinity);
    const isLastBid = isOfThisSale && last?.lot === lot.lot && last.amount === lot.price;
    return isLastBid || this.maxOf(lot) === lot.price;
  }

  /**
   * Whether a clerk has left the bidder's maximum.
   * @param {Lot} lot
   */
  hasCommission(lot) {
    return this.#standingIn(lot)?.commission === true;
  }

  /** @param {Lot} lot */
  #standingIn({ lot, sale }) {
    const standing = this.#standings.get(lot);
    return standing?.sale === sale ? standing : undefined;
  }

  /**
   * Who leads is read from the lot, so that it never disagrees with the price beside it.
   * @param {Lot} lot
   * @returns {'won' | 'lost' | 'leading' | 'retracted' | 'replaced' | 'outbid' | 'waiting' | null}
   */
  positionIn(lot) {
    if (this.isPaddleTaken) return null;
    if (lot.leader !== null && lot.leader === this.#room.client.subject) {
      return lot.state === 'closed' ? 'won' : 'leading';
    }
    if (lot.state === 'open' && this.#retracted.has(lot.lot)) {
      const isInRoom = lot.source === 'floor' || lot.source === 'phone';
      return isInRoom && lot.price === this.#retracted.get(lot.lot) ? 'replaced' : 'retracted';
    }
    if (!this.#standingIn(lot)) return null;
    if (lot.state === 'closed') return 'lost';
    if (lot.state === 'open' && lot.leader !== null) return 'outbid';
    return this.maxOf(lot) === null ? null : 'waiting';
  }

  /**
   * Throws a refusal, worded for the bidder.
   * @param {string} lot
   * @param {number} amount
   */
  bid(lot, amount) {
    return this.#keep(this.#room.bid(lot, amount), { ...REFUSALS, 'too-low': 'Another bid came first.' });
  }

  /**
   * Throws a refusal, worded for the bidder.
   * @param {string} lot
   * @param {number} amount
   */
  leaveMax(lot, amount) {
    const wording = { ...REFUSALS, 'too-low': 'The bidding has moved on: enter a higher maximum.' };
    return this.#keep(this.#room.maxBid(lot, amount), wording);
  }

  /**
   * Throws a refusal, worded for the bidder.
   * @param {string} lot
   */
  cancelMax(lot) {
    return this.#keep(this.#room.cancelMax(lot), CANCEL_REFUSALS);
  }

  /**
   * @param {Promise<Receipt>} sending
   * @param {Partial<Record<string, string>>} wording
   */
  async #keep(sending, wording) {
    const receipt = await sending;
    if (!receipt.accepted) throw new Error(wording[receipt.reason ?? ''] ?? sentence(receipt.detail ?? 'not accepted'));
    this.receipts?.add(receipt);
    this.#retracted.delete(receipt.lot);
    this.#onChange();
    return receipt;
  }

  /** Drops old standings only after a delay, so that the page does not flicker when it changes nodes. */
  #expireStandings() {
    const old = [...this.#standings.values()];
    this.#expiry = setTimeout(() => {
      for (const standing of old) {
        if (this.#standings.get(standing.lot) === standing) this.#standings.delete(standing.lot);
      }
      this.#onChange();
    }, STANDINGS_DUE_MS);
  }
}
