// Asks the clerk about a typed number that is no known paddle.
import { askClerk } from './clerk-question.js';
import { bidderText, isSamePaddle } from './lot-text.js';

/** @import { ClerkApi } from './clerk-api.js' */
/** @import { SaleState } from './sale-state.js' */
/** @import { Bidder } from './types.js' */

const WAIVER_KEY = 'takes-any-paddle';

export class Paddles {
  /** @type {Bidder[]} */
  #bidders = [];
  /** The sale in which the clerk wants no questions. */
  #waivedSale = '';
  #api;
  #sale;

  /**
   * @param {ClerkApi} api
   * @param {SaleState} sale
   */
  constructor(api, sale) {
    this.#api = api;
    this.#sale = sale;
    try {
      this.#waivedSale = sessionStorage.getItem(WAIVER_KEY) ?? '';
    } catch {
      // The browser forbids storage, so the choice lasts until a reload.
    }
    sale.whenReplaced(() => {
      this.#bidders = [];
    });
    let loadedFor = '';
    sale.watch(() => {
      const moment = `${this.#saleId} ${sale.terms?.current}`;
      if (!sale.terms || moment === loadedFor) return;
      loadedFor = moment;
      // Once a lot, so that a known paddle needs no request. After a failure `confirm` fetches, and reports it.
      this.#load().catch(() => {});
    });
  }

  /**
   * Whether a paddle needs no question, by the list as it was last fetched.
   * @param {string} typed
   */
  accepts(typed) {
    const isWaived = this.#waivedSale === this.#saleId && !this.#hasEnteredBidders;
    return isWaived || this.#bidders.some(({ paddle }) => isSamePaddle(paddle, typed));
  }

  /**
   * Throws if the paddle is unknown and the clerk does not stand by it.
   * @param {string} typed
   * @param {string} refusal how the error begins
   * @param {string} remedy how it ends
   */
  async confirm(typed, refusal, remedy = 'Type the paddle again.') {
    if (this.accepts(typed)) return;
    // The bidder may have registered a moment ago.
    await this.#load();
    if (this.accepts(typed)) return;
    const name = bidderText(typed);
    const answers = { escape: 'No, it is mistyped', y: `Yes, use ${typed}` };
    // A house that keeps its register elsewhere would be asked about every buyer.
    const waiver = this.#hasEnteredBidders ? undefined : { a: 'Use any number in this sale' };
    const answer = await askClerk(`${name}?`, 'No bidder in this sale has that paddle.', { ...answers, ...waiver });
    if (answer === 'escape') throw new Error(`${refusal}: ${name} is not known. ${remedy}`);
    if (answer === 'a') this.#waive();
  }

  get #saleId() {
    const { terms } = this.#sale;
    return `${window.location.pathname} ${terms?.began_at} ${terms?.sale}`;
  }

  get #hasEnteredBidders() {
    return this.#bidders.some(({ entered }) => entered.name !== null);
  }

  async #load() {
    /** @type {{bidders: Bidder[]}} */
    const { bidders } = await this.#api.get('bidders');
    this.#bidders = bidders;
  }

  #waive() {
    this.#waivedSale = this.#saleId;
    try {
      sessionStorage.setItem(WAIVER_KEY, this.#waivedSale);
    } catch {
      // As in the constructor.
    }
  }
}
