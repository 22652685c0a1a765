// What the clerk's keys do. A key waits for the keys before it, and then acts on the lot as they have left it, if the
// guard finds that the clerk can have meant that. Each request names the amount or the bid.
import { randomId } from '../sdk/source.js';
import { pause } from '../sdk/waiting.js';
import { formatAmount } from './amounts.js';
import { lotPath } from './clerk-api.js';
import { askClerk } from './clerk-question.js';
import { UNNAMED, lacksBuyer, lotForBuyer } from './lot-buyer.js';
import { SOURCES, bidderText, isSamePaddle, joined, leaderText } from './lot-text.js';

/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { Book } from './clerk-book.js' */
/** @import { Desk, Seen } from './clerk-desk.js' */
/** @import { Paddles } from './clerk-paddles.js' */
/** @import { ActionQueue } from './clerk-queue.js' */

/**
 * A request for a lot: its method, its path below the lot, and its body.
 * @typedef {[method: Parameters<ClerkApi['change']>[0], below: (string | number)[], content?: object]} LotRequest
 */

const JUST_CHANGED = 'the bidding has just changed. Look, then press again.';
const CATALOGUE_WAIT_MS = 10_000;

/** @param {Lot} lot */
function requireOpen({ lot, state }) {
  if (state !== 'open') throw new Error(`Lot ${lot} is not open.`);
}

export class Actions {
  #api;
  #book;
  #sale;
  #desk;
  #queue;
  #paddles;

  /** @param {{api: ClerkApi, book: Book, desk: Desk, queue: ActionQueue, paddles: Paddles}} parts */
  constructor({ api, book, desk, queue, paddles }) {
    this.#api = api;
    this.#sale = book.sale;
    this.#book = book;
    this.#desk = desk;
    this.#queue = queue;
    this.#paddles = paddles;
    let shown = desk.lot?.lot;
    this.#sale.watch(() => {
      // Another clerk has moved on.
      const isOutdated = desk.lot?.lot !== shown && !queue.text.startsWith(`Lot ${desk.lot?.lot} `);
      if (isOutdated && queue.isEmpty) queue.report('');
      shown = desk.lot?.lot;
    });
  }

  /**
   * @param {Seen} seen
   * @param {'floor' | 'phone'} source
   */
  bid(seen, source) {
    const { terms, paddle, pressedAt } = seen;
    this.#desk.paddle = '';
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      if (source === 'phone' && !paddle) throw new Error('Type the telephone bidder’s paddle, then press T.');
      if (!this.#desk.guard.knows(lot, pressedAt)) {
        const remedy = source === 'floor' && lot.source === 'online' ? ' X gives the room the internet’s bid.' : '';
        throw new Error(`Not taken: ${JUST_CHANGED}${remedy}`);
      }
      if (isSamePaddle(lot.leader, paddle) && lot.reserve_met) {
        throw new Error(`Not taken: ${bidderText(lot.leader)} leads already.`);
      }
      if (paddle) await this.#paddles.confirm(paddle, 'Not taken');
      const bid = { id: randomId(), source, subject: paddle || undefined, amount: lot.minimum };
      await this.#change(lot, pressedAt, ['POST', ['bids'], bid]);
      const bidText = `${SOURCES[source]} bid of ${formatAmount(bid.amount, terms)}`;
      return `${joined(bidText, bidderText(paddle || null))}.`;
    });
  }

  /**
   * Gives the room the amount of the leading internet bid.
   * @param {Seen} seen
   */
  giveToRoom(seen) {
    const { terms, paddle, pressedAt } = seen;
    this.#desk.paddle = '';
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      if (lot.source === 'max') throw new Error('Not taken: a maximum leads already, so the room must bid more.');
      if (lot.source !== 'online') throw new Error('Not taken: X is for a leading internet bid. F takes a floor bid.');
      if (!this.#desk.guard.mayReplace(lot, seen)) throw new Error(`Not taken: ${JUST_CHANGED}`);
      if (paddle) await this.#paddles.confirm(paddle, 'Not taken');
      const bid = { id: randomId(), source: 'floor', subject: paddle || undefined, replaces: lot.bid };
      await this.#change(lot, pressedAt, ['POST', ['bids'], bid]);
      return `The room has the bid of ${formatAmount(lot.price, terms)}, in place of the internet.`;
    });
  }

  /** @param {Seen} seen */
  warn(seen) {
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      await this.#api.change('POST', lotPath(lot.lot, 'warn'));
      return `Fair warning on lot ${lot.lot}.`;
    });
  }

  /** @param {Seen} seen */
  hammer(seen) {
    const { terms, paddle, pressedAt } = seen;
    this.#desk.paddle = '';
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      if (!this.#desk.guard.hasSeen(lot, seen)) throw new Error(`No hammer: ${JUST_CHANGED}`);
      if (paddle && lot.source !== 'floor' && !isSamePaddle(lot.leader, paddle)) {
        throw new Error(`No hammer: ${bidderText(paddle)} does not lead (${leaderText(lot) || 'no bids'}).`);
      }
      const isBelowReserve = lot.bid !== null && !lot.reserve_met;
      const sellsBelow = isBelowReserve && (await this.#askToSell(lot, terms));
      const buyer = lot.source === 'floor' && (sellsBelow || !isBelowReserve) ? paddle : '';
      // The hammer does not wait for a question about the buyer, unless it would fall to another paddle.
      const asksAfterwards = buyer !== '' && lot.leader === UNNAMED && !this.#paddles.accepts(buyer);
      const subject = asksAfterwards ? '' : buyer;
      if (subject) await this.#paddles.confirm(subject, 'No hammer');
      const close = { seq: lot.bid, subject: subject || undefined, below_reserve: sellsBelow || undefined };
      await this.#change(lot, pressedAt, ['POST', ['close'], close]);
      if (asksAfterwards) await this.#sellTo(lot, buyer, pressedAt);
      return `Hammer on lot ${lot.lot}.`;
    });
  }

  /**
   * Whether to sell below the reserve. Throws if the lot is to stay open.
   * @param {Lot} lot
   * @param {Sale} terms
   */
  async #askToSell(lot, terms) {
    const price = formatAmount(lot.price, terms);
    const reserve = this.#book.secretsOf(lot)?.reserve;
    const text = `The bid of ${price} is below the reserve${reserve ? ` of ${formatAmount(reserve, terms)}` : ''}.`;
    const answers = { p: 'Close it unsold', y: `Sell at ${price}`, escape: 'Keep it open' };
    const answer = await askClerk('Sell below the reserve?', text, answers);
    if (answer === 'escape') throw new Error(`No hammer: lot ${lot.lot} stays open.`);
    return answer === 'y';
  }

  /** @param {Seen} seen */
  pass(seen) {
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      if (!this.#desk.guard.hasSeen(lot, seen)) throw new Error(`Not passed: ${JUST_CHANGED}`);
      if (lot.bid !== null && lot.reserve_met) await this.#askToPass(lot, seen.terms);
      await this.#change(lot, seen.pressedAt, ['POST', ['pass'], { seq: lot.bid ?? 0 }]);
      return `Lot ${lot.lot} is passed.`;
    });
  }

  /**
   * Throws unless a lot that could be sold is to close unsold.
   * @param {Lot} lot
   * @param {Sale} terms
   */
  async #askToPass(lot, terms) {
    const text = `It can be sold for ${formatAmount(lot.price, terms)} (${leaderText(lot)}).`;
    const answer = await askClerk(`Pass lot ${lot.lot}?`, text, { escape: 'Keep it open', y: 'Close it unsold' });
    if (answer === 'escape') throw new Error(`Not passed: lot ${lot.lot} stays open.`);
  }

  /** @param {Seen} seen */
  undo(seen) {
    const { terms, pressedAt } = seen;
    this.#runOnLot(seen, async (lot) => {
      if (!this.#desk.guard.knows(lot, pressedAt)) throw new Error(`Nothing undone: ${JUST_CHANGED}`);
      if (lot.state === 'closed') {
        await this.#change(lot, pressedAt, ['POST', ['reopen']]);
        return `Lot ${lot.lot} is open again.`;
      }
      if (lot.bid === null) {
        throw new Error(
          'This lot has no bid to take back. B puts it back among the waiting; G reopens an earlier lot.',
        );
      }
      const choice = lot.source === 'max' ? await this.#askAboutMaximum(lot, terms) : null;
      if (choice === 'escape') return 'Nothing undone.';
      if (choice === 'b') return this.#returnToWaiting(lot, pressedAt);
      await this.#change(lot, pressedAt, ['DELETE', ['bids', lot.bid]]);
      const isAnswer = lot.source === 'max' && choice === null;
      const answered = isAnswer ? ', with the bid that it answered' : '';
      const maximum = choice === 'y' ? ' Its maximum is removed.' : '';
      return `The bid of ${formatAmount(lot.price, terms)} is taken back${answered}.${maximum}`;
    });
  }

  /**
   * Asks first if a maximum would go with the lot's leading bid. Returns the answer's key, or null without a question.
   * @param {Lot} lot
   * @param {Sale} terms
   */
  async #askAboutMaximum(lot, terms) {
    const secrets = await this.#book.latestSecretsOf(lot);
    if (secrets?.bid !== lot.bid) throw new Error(`Nothing undone: ${JUST_CHANGED}`);
    const maximum = secrets.maximums.find(({ goes_with_bid: goesWithBid }) => goesWithBid);
    if (!maximum) return null;
    const whose = joined(bidderText(maximum.subject), maximum.name);
    const text = `This bid goes only with the maximum of ${formatAmount(maximum.amount, terms)} (${whose}).`;
    const hasOnlyHouseBids = secrets.history.filter(({ source }) => source === 'max').length === lot.bids;
    const back = hasOnlyHouseBids ? { b: 'Put the lot back, with its maximums' } : undefined;
    const title = back ? 'Was the lot opened by mistake?' : 'Remove a maximum?';
    return askClerk(title, text, { escape: 'Change nothing', ...back, y: 'Remove the bid and the maximum' });
  }

  /**
   * Puts a lot that was opened by mistake back among the waiting.
   * @param {Seen} seen
   */
  putBack(seen) {
    this.#runOnLot(seen, async (lot) => {
      requireOpen(lot);
      // The server refuses this for a lot with a bidder's own bid, so only another lot could be a surprise.
      const isMeant = lot.lot === seen.lot.lot || this.#desk.guard.knows(lot, seen.pressedAt);
      if (!isMeant) throw new Error(`Not put back: ${JUST_CHANGED}`);
      const secrets = await this.#book.latestSecretsOf(lot);
      if (secrets?.history.some(({ source }) => source !== 'max')) {
        throw new Error('Not put back: the lot has bids. U takes a wrong one back; H sells a reopened lot again.');
      }
      return this.#returnToWaiting(lot, seen.pressedAt);
    });
  }

  /**
   * @param {Lot} lot
   * @param {number} pressedAt
   */
  async #returnToWaiting(lot, pressedAt) {
    await this.#change(lot, pressedAt, ['POST', ['wait']]);
    this.#desk.pick(null);
    return `Lot ${lot.lot} is waiting again, with all its maximums.`;
  }

  /** @param {Seen} seen */
  nameBuyer({ paddle, terms, pressedAt }) {
    this.#desk.paddle = '';
    this.#queue.run(async () => {
      const meant = lotForBuyer(this.#sale.lots);
      if (!meant) throw new Error('Enter names a buyer, and no lot is sold yet. F takes a bid for a paddle.');
      const { lot, isCertain } = meant;
      if (!isCertain) await this.#askAboutBuyer(lot, paddle, terms);
      await this.#sellTo(lot, paddle, pressedAt);
      return `Lot ${lot.lot} goes to ${bidderText(paddle)}.`;
    });
  }

  /**
   * Throws unless the clerk means this lot.
   * @param {Lot} lot
   * @param {string} buyer
   * @param {Sale} terms
   */
  async #askAboutBuyer(lot, buyer, terms) {
    if (isSamePaddle(lot.leader, buyer)) return;
    const sold = `Lot ${lot.lot} was sold for ${formatAmount(lot.price, terms)}`;
    const text = lacksBuyer(lot) ? `${sold}, and has no buyer yet.` : `${sold} to: ${leaderText(lot)}.`;
    const answers = { escape: 'Change nothing', y: `Give it to ${bidderText(buyer)}` };
    const answer = await askClerk(`${bidderText(buyer)} for lot ${lot.lot}?`, text, answers);
    if (answer === 'escape') throw new Error('No buyer is changed. “Results” has each lot’s buyer.');
  }

  /**
   * @param {Lot} lot
   * @param {string} buyer
   * @param {number} pressedAt
   */
  async #sellTo(lot, buyer, pressedAt) {
    await this.#paddles.confirm(
      buyer,
      `Lot ${lot.lot} is sold, but its buyer is not entered`,
      'Type the paddle again, then Enter.',
    );
    await this.#change(lot, pressedAt, ['PATCH', [], { buyer }]);
  }

  /** @param {Seen} seen */
  next(seen) {
    if (seen.paddle && lacksBuyer(seen.lot)) this.nameBuyer(seen);
    this.#desk.paddle = '';
    this.#queue.run(async () => {
      if (!this.#sale.hasCatalogue) await Promise.race([this.#sale.reload(), pause(CATALOGUE_WAIT_MS)]);
      if (!this.#sale.hasCatalogue) throw new Error('The catalogue is still loading.');
      const [next] = this.#sale.waiting;
      if (!next) throw new Error('No lot is waiting.');
      return this.open(next, seen.pressedAt);
    });
  }

  /** @param {Seen} seen */
  stopCountdown({ lot, pressedAt }) {
    this.#queue.run(async () => {
      await this.#change(lot, pressedAt, ['PATCH', [], { closes_at: null }]);
      return 'The countdown is stopped.';
    });
  }

  /**
   * @param {string} name
   * @param {string} seq
   */
  removeMax(name, seq) {
    this.#queue.run(async () => {
      await this.#api.change('DELETE', lotPath(name, 'bids', seq));
      await this.#sale.refresh(name);
      return 'The maximum is removed.';
    });
  }

  /**
   * Opens or reopens a lot, unless another still waits for its hammer. Throws a refusal.
   * @param {Lot} lot
   * @param {number} pressedAt
   */
  async open(lot, pressedAt = performance.now()) {
    const pending = this.#sale.open.find((other) => other.lot !== lot.lot && (!other.closes_at || other.countdown));
    if (pending) {
      this.#desk.pick(pending.lot);
      throw new Error(`Lot ${pending.lot} is still open: close it with H or P first.`);
    }
    if (lot.outcome === 'sold') await this.#askToReopen(lot);
    await this.#change(lot, pressedAt, ['POST', [lot.state === 'closed' ? 'reopen' : 'open']]);
    this.#desk.pick(lot.lot);
    return `Lot ${lot.lot} is open.`;
  }

  /**
   * Throws unless the clerk means to take a result back.
   * @param {Lot} lot
   */
  async #askToReopen(lot) {
    const text = `“${lot.title}” is sold (${leaderText(lot)}). Everybody could bid on it again.`;
    const answer = await askClerk(`Reopen lot ${lot.lot}?`, text, { escape: 'Leave it sold', y: 'Reopen it' });
    if (answer === 'escape') throw new Error(`Lot ${lot.lot} stays sold.`);
  }

  /**
   * Throws a refusal.
   * @param {Lot} lot
   * @param {{amount?: number, step?: number | null}} ask
   */
  ask(lot, ask) {
    return this.#change(lot, performance.now(), ['PUT', ['ask'], ask]);
  }

  /**
   * Throws a refusal.
   * @param {Lot} lot
   * @param {number} seconds
   */
  countDown(lot, seconds) {
    return this.#change(lot, performance.now(), ['POST', ['countdown'], { duration: `${seconds}s` }]);
  }

  /**
   * Throws a refusal.
   * @param {Lot} lot
   * @param {string} subject
   * @param {number} amount
   */
  async commission(lot, subject, amount) {
    await this.#paddles.confirm(subject, 'Not in the book');
    const maximum = { id: randomId(), source: 'max', subject, amount };
    await this.#change(lot, performance.now(), ['POST', ['bids'], maximum]);
  }

  /**
   * Queues an action for the lot that is on the desk when its turn comes.
   * @param {Seen} seen
   * @param {(lot: Lot) => Promise<string>} action
   */
  #runOnLot(seen, action) {
    this.#queue.run(() => action(this.#desk.lot ?? seen.lot));
  }

  /**
   * Also fetches the lot, so that the next key finds it changed although the feed may lag, and tells the guard.
   * @param {Lot} before
   * @param {number} pressedAt
   * @param {LotRequest} request
   */
  async #change(before, pressedAt, [method, below, content]) {
    const wasKnown = this.#desk.guard.knows(before, pressedAt);
    const { seq } = await this.#api.change(method, lotPath(before.lot, ...below), content);
    await this.#sale.refresh(before.lot);
    const after = this.#book.secretsOf(before);
    if (after) this.#desk.guard.acted({ pressedAt, seq, before, wasKnown, after });
    this.#sale.repaint();
  }
}
