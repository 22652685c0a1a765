// What the clerk's keys do. Each request names the amount or the bid that was on the screen.
import { randomId } from '../sdk/source.js';
import { pause } from '../sdk/waiting.js';
import { formatAmount } from './amounts.js';
import { lotPath } from './clerk-api.js';
import { FormDialog } from './form-dialog.js';
import { SOURCES, UNNAMED, bidderText, counted, isSamePaddle, joined, leaderText } from './lot-text.js';
import { sentenceOf } from './room-requests.js';
import { find, setText, showNote } from './ui.js';

/** @import { Lot } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { Book } from './clerk-book.js' */
/** @import { Desk, Seen } from './clerk-desk.js' */

const JUST_CHANGED = 'the bidding has just changed. Look, then press again.';
/** A request that takes longer than this is said to be pending. */
const SLOW_MS = 500;
const CATALOGUE_WAIT_MS = 10_000;

/** @type {Partial<Record<string, string>>} */
const REFUSALS = {
  'unseen-bid': 'The lot stays open: another bid came first. Look, then press again.',
  'over-limit': 'Not taken: that is past the bidder’s limit, which you can raise under “Bidders”.',
  'too-low': 'Not taken: that amount has been bid already.',
};

/** @param {Lot} lot */
function requireOpen({ lot, state }) {
  if (state !== 'open') throw new Error(`Lot ${lot} is not open.`);
}

export class Actions {
  /** Whether all actions so far have succeeded. */
  #queue = Promise.resolve(true);
  #queued = 0;
  /**
   * The bidding after this console's last action. The clerk caused it, so it needs no reading time.
   * @type {Pick<Lot, 'lot' | 'bid' | 'source'> | null}
   */
  #own = null;
  #note = find('#feedback');
  /** What the queued actions have done so far. */
  #done = /** @type {string[]} */ ([]);
  #undoDialog = new FormDialog('#undo-dialog');
  #api;
  #book;
  #sale;
  #desk;

  /**
   * @param {ClerkApi} api
   * @param {Book} book
   * @param {Desk} desk
   */
  constructor(api, book, desk) {
    this.#api = api;
    this.#sale = book.sale;
    this.#book = book;
    this.#desk = desk;
    let shown = desk.lot?.lot;
    this.#sale.watch(() => {
      // Another clerk has moved on.
      const isOutdated = desk.lot?.lot !== shown && !this.#note.textContent?.startsWith(`Lot ${desk.lot?.lot} `);
      if (isOutdated && this.#queued === 0) this.report('');
      shown = desk.lot?.lot;
    });
  }

  /**
   * @param {Seen} seen
   * @param {'floor' | 'phone'} source
   */
  bid(seen, source) {
    const { lot, terms, paddle } = seen;
    this.#desk.paddle = '';
    this.#run(async () => {
      requireOpen(lot);
      if (source === 'phone' && !paddle) throw new Error('Type the telephone bidder’s paddle, then press T.');
      if (!this.#isKnown(seen)) throw new Error(`Not taken: ${JUST_CHANGED}`);
      if (isSamePaddle(lot.leader, paddle) && lot.reserve_met) {
        throw new Error(`Not taken: ${bidderText(lot.leader)} leads already.`);
      }
      const bid = { id: randomId(), source, subject: paddle || undefined, amount: lot.minimum };
      const { seq } = await this.#api.change('POST', lotPath(lot.lot, 'bids'), bid);
      this.#own = { lot: lot.lot, bid: seq, source };
      const bidText = `${SOURCES[source]} bid of ${formatAmount(bid.amount, terms)}`;
      return `${joined(bidText, bidderText(paddle || null))}.`;
    });
  }

  /** @param {Seen} seen */
  warn({ lot }) {
    this.#run(async () => {
      requireOpen(lot);
      await this.#api.change('POST', lotPath(lot.lot, 'warn'));
      return `Fair warning on lot ${lot.lot}.`;
    });
  }

  /** @param {Seen} seen */
  hammer(seen) {
    const { lot, paddle } = seen;
    this.#desk.paddle = '';
    this.#run(async () => {
      requireOpen(lot);
      const hasSeenBidding = lot.bid === null ? seen.isRead : this.#isKnown(seen);
      if (!hasSeenBidding) throw new Error(`No hammer: ${JUST_CHANGED}`);
      if (paddle && lot.source !== 'floor' && !isSamePaddle(lot.leader, paddle)) {
        throw new Error(`No hammer: ${bidderText(paddle)} does not lead (${leaderText(lot) || 'no bids'}).`);
      }
      const subject = lot.source === 'floor' && paddle ? paddle : undefined;
      await this.#changeLot('POST', lot.lot, ['close'], { seq: lot.bid, subject });
      return `Hammer on lot ${lot.lot}.`;
    });
  }

  /** @param {Seen} seen */
  pass({ lot, isRead }) {
    this.#run(async () => {
      requireOpen(lot);
      if (!isRead) throw new Error(`Not passed: ${JUST_CHANGED}`);
      await this.#changeLot('POST', lot.lot, ['pass'], { seq: lot.bid ?? 0 });
      return `Lot ${lot.lot} is passed.`;
    });
  }

  /** @param {Seen} seen */
  undo(seen) {
    const { lot, terms } = seen;
    this.#run(async () => {
      const isOwnBid = lot.state === 'open' && this.#isKnown(seen);
      if (!seen.isRead && !isOwnBid) throw new Error(`Nothing undone: ${JUST_CHANGED}`);
      this.#own = null;
      if (lot.state === 'closed') {
        await this.#changeLot('POST', lot.lot, ['reopen']);
        return `Lot ${lot.lot} is open again.`;
      }
      if (lot.bid === null) throw new Error('This lot has no bid to take back. G reopens an earlier lot.');
      const { bid } = lot;
      const retract = async () => {
        await this.#changeLot('DELETE', lot.lot, ['bids', bid]);
        return `The bid of ${formatAmount(lot.price, terms)} is taken back.`;
      };
      const maximum = await this.#maximumBehind(lot);
      if (!maximum) return retract();
      const whose = joined(bidderText(maximum.subject), maximum.name);
      setText(
        '#undo-text',
        `This bid goes only with the maximum of ${formatAmount(maximum.amount, terms)} (${whose}).`,
      );
      this.#undoDialog.open({}, 'keep', async () => {
        const retracted = await retract();
        this.report(`${retracted} Its maximum is removed.`);
      });
      return 'Nothing undone.';
    });
  }

  /**
   * The maximum that would be removed together with a lot's leading bid.
   * @param {Lot} lot
   */
  async #maximumBehind(lot) {
    if (lot.source !== 'max') return undefined;
    await this.#sale.refresh(lot.lot);
    const secrets = this.#book.secretsOf(lot);
    if (secrets?.bid !== lot.bid) throw new Error(`Nothing undone: ${JUST_CHANGED}`);
    return secrets.maximums.find((maximum) => maximum.goes_with_bid);
  }

  /** @param {Seen} seen */
  nameBuyer({ lot, paddle }) {
    this.#desk.paddle = '';
    this.#run(async () => {
      await this.#changeLot('PATCH', lot.lot, [], { buyer: paddle });
      return `Lot ${lot.lot} goes to ${bidderText(paddle)}.`;
    });
  }

  /** @param {Seen} seen */
  next(seen) {
    if (seen.paddle && seen.lot.leader === UNNAMED && seen.lot.outcome === 'sold') this.nameBuyer(seen);
    this.#desk.paddle = '';
    this.#run(async () => {
      if (!this.#sale.hasCatalogue) await Promise.race([this.#sale.reload(), pause(CATALOGUE_WAIT_MS)]);
      if (!this.#sale.hasCatalogue) throw new Error('The catalogue is still loading.');
      const [next] = this.#sale.waiting;
      if (!next) throw new Error('No lot is waiting.');
      return this.open(next.lot);
    });
  }

  /**
   * @param {string} name
   * @param {string} seq
   */
  removeMax(name, seq) {
    this.#run(async () => {
      await this.#changeLot('DELETE', name, ['bids', seq]);
      return 'The maximum is removed.';
    });
  }

  /**
   * Opens or reopens a lot, unless another still waits for its hammer. Throws a refusal.
   * @param {string} name
   */
  async open(name) {
    const pending = this.#sale.open.find((other) => other.lot !== name && !other.closes_at);
    if (pending) {
      this.#desk.pick(pending.lot);
      throw new Error(`Lot ${pending.lot} is still open: close it with H or P first.`);
    }
    const isClosed = this.#sale.lot(name)?.state === 'closed';
    await this.#changeLot('POST', name, [isClosed ? 'reopen' : 'open']);
    this.#own = { lot: name, bid: null, source: null };
    this.#desk.pick(name);
    return `Lot ${name} is open.`;
  }

  /**
   * Throws a refusal.
   * @param {Lot} lot
   * @param {number} amount
   */
  async ask(lot, amount) {
    await this.#changeLot('PUT', lot.lot, ['ask'], { amount });
    this.#own = lot;
  }

  /**
   * Throws a refusal.
   * @param {string} name
   * @param {string} subject
   * @param {number} amount
   */
  async commission(name, subject, amount) {
    await this.#changeLot('POST', name, ['bids'], { id: randomId(), source: 'max', subject, amount });
  }

  /**
   * Tells the clerk what has been done.
   * @param {string} text
   */
  report(text) {
    showNote(this.#note, text, '');
  }

  /**
   * Whether the clerk knows the bidding: it was on the screen for long enough, or this console caused it.
   * @param {Seen} seen
   */
  #isKnown({ lot, isRead }) {
    const own = this.#own;
    return isRead || (own?.lot === lot.lot && own.bid === lot.bid && own.source === lot.source);
  }

  /**
   * Also fetches the lot, so that the next action finds it changed although the feed may lag.
   * @param {Parameters<ClerkApi['change']>[0]} method
   * @param {string} name
   * @param {(string | number)[]} below
   * @param {object} [content]
   */
  async #changeLot(method, name, below, content) {
    await this.#api.change(method, lotPath(name, ...below), content);
    await this.#sale.refresh(name);
  }

  /**
   * Runs actions in the order of their keys. Those that wait behind one that fails are dropped.
   * @param {() => Promise<string>} action returns what it has done
   */
  #run(action) {
    const earlier = this.#queued > 0 ? this.#queue : Promise.resolve(true);
    if (this.#queued === 0) this.#done = [];
    this.#setQueued(this.#queued + 1);
    this.#queue = earlier.then(async (mayGoOn) => {
      const hasSucceeded = mayGoOn && (await this.#attempt(action));
      this.#setQueued(this.#queued - 1);
      return hasSucceeded;
    });
  }

  /** @param {number} count */
  #setQueued(count) {
    this.#queued = count;
    find('#keys').ariaBusy = String(count > 0);
  }

  /** @param {() => Promise<string>} action */
  async #attempt(action) {
    const slow = setTimeout(() => showNote(this.#note, 'Waiting for the server…', 'warn'), SLOW_MS);
    try {
      const text = await action();
      this.#done.push(text);
      this.report(text);
      return true;
    } catch (error) {
      const reason = /** @type {{members?: {reason?: string}}} */ (error).members?.reason;
      const dropped = this.#queued > 1 ? [`${counted(this.#queued - 1, 'later key')} did nothing.`] : [];
      showNote(this.#note, [...this.#done, REFUSALS[reason ?? ''] ?? sentenceOf(error), ...dropped].join(' '));
      return false;
    } finally {
      clearTimeout(slow);
    }
  }
}
