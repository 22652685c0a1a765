// A page's copy of a sale: the terms and the lots, merged from the room's feed and from HTTP.
import { backOff, pause } from '../sdk/waiting.js';
import { on } from './room-page.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale, SaleNotice } from '../sdk/types.js' */

/** @typedef {{all: () => Promise<Lot[]>, one: (name: string) => Promise<Lot>}} LotSource */

export class SaleState {
  /** @type {Sale | null} */
  terms = null;
  /**
   * The clerk's notice; null while there is neither a text nor a pause.
   * @type {SaleNotice | null}
   */
  notice = null;
  /** Whether the catalogue has arrived. Only the current lot comes before it. */
  hasCatalogue = false;
  /** Whether the terms have arrived, and the current lot if that is open. */
  isSynced = false;
  /** @type {Map<string, Lot>} */
  #lots = new Map();
  /** @type {string[]} */
  #order = [];
  /** Counts resets, after which answers to earlier requests are void. */
  #resets = 0;
  #loading = new AbortController();
  #isPaintDue = false;
  /** @type {(() => void)[]} */
  #views = [];
  /** @type {(() => void)[]} */
  #onOtherSale = [];
  /** Tells the sale from any other. It outlasts a reset. */
  #identity = '';
  #source;

  /**
   * @param {Room} room
   * @param {LotSource} source
   */
  constructor(room, source) {
    this.#source = source;
    on(room, 'sale', (message) => this.#takeTerms(/** @type {any} */ (message)));
    on(room, 'lot', (message) => this.#takeLot(/** @type {any} */ (message)));
    on(room, 'notice', ({ text, paused }) => {
      this.notice = text || paused ? { text, paused } : null;
      this.repaint();
    });
    on(room, 'state', () => this.repaint());
    on(room, 'reset', () => this.#forget());
    on(room, 'synced', () => {
      this.isSynced = true;
      this.#fetchCurrent();
      this.repaint();
      // Only now, so that the catalogue does not hold up the lot that is being sold.
      if (this.terms) this.reload();
    });
  }

  get isPaused() {
    return this.notice?.paused === true;
  }

  /** The catalogue, in its order. */
  get lots() {
    return this.#order.flatMap((name) => this.#lots.get(name) ?? []);
  }

  /** @param {string | null | undefined} name */
  lot(name) {
    return typeof name === 'string' ? this.#lots.get(name) : undefined;
  }

  get current() {
    return this.lot(this.terms?.current);
  }

  /** The open lots: those that wait for a hammer, then the others as they close. */
  get open() {
    const open = [...this.#lots.values()].filter(({ state }) => state === 'open');
    return open.sort((a, b) => (a.closes_at ?? 0) - (b.closes_at ?? 0));
  }

  /** The waiting lots: those after the current one, then those that were skipped. */
  get waiting() {
    const { lots } = this;
    const from = lots.findIndex(({ lot }) => lot === this.terms?.current) + 1;
    return [...lots.slice(from), ...lots.slice(0, from)].filter(({ state }) => state === 'waiting');
  }

  /**
   * The lot that an audience follows.
   * @returns {Lot | undefined}
   */
  get featured() {
    const { current } = this;
    if (current?.state === 'open') return current;
    return this.open.at(0) ?? current ?? this.waiting.at(0) ?? this.lots.at(-1);
  }

  /**
   * Calls `view` after changes, at most once a frame, and only once the lot to show is known.
   * @param {() => void} view
   */
  watch(view) {
    this.#views.push(view);
  }

  /**
   * Calls `listener` when another sale takes this one's place: its lots may have the same numbers.
   * @param {() => void} listener
   */
  whenReplaced(listener) {
    this.#onOtherSale.push(listener);
  }

  repaint() {
    if (this.#isPaintDue) return;
    this.#isPaintDue = true;
    requestAnimationFrame(() => {
      this.#isPaintDue = false;
      const lacksCurrent = Boolean(this.terms) && !this.current && !this.hasCatalogue;
      const canShow = this.isSynced ? !lacksCurrent : this.current?.state === 'open';
      if (!canShow) return;
      for (const view of this.#views) view();
    });
  }

  /**
   * Fetches one lot again. A failure is left to the feed and the next fetch.
   * @param {string} name
   */
  async refresh(name) {
    const resets = this.#resets;
    const lot = await this.#source.one(name).catch(() => null);
    if (lot && resets === this.#resets) this.#takeLot(lot);
  }

  /** Fetches the catalogue again, until it arrives or a later call takes over. */
  async reload() {
    this.#loading.abort();
    this.#loading = new AbortController();
    const { signal } = this.#loading;
    for (let tries = 0; !signal.aborted; tries += 1) {
      const lots = await this.#source.all().catch(() => null);
      if (signal.aborted) return;
      if (lots) {
        for (const lot of lots) this.#takeLot(lot);
        this.#order = lots.map(({ lot }) => lot);
        this.hasCatalogue = true;
        this.repaint();
        return;
      }
      await pause(backOff(tries), signal);
    }
  }

  /** @param {Sale} terms */
  #takeTerms(terms) {
    const isNewCatalogue = terms.catalogue !== this.terms?.catalogue;
    if (this.terms && terms.sale > this.terms.sale) this.#forgetSalesBefore(terms.sale);
    this.terms = terms;
    const identity = `${terms.began_at} ${terms.first_seq}`;
    if (this.#identity && identity !== this.#identity) {
      for (const listener of this.#onOtherSale) listener();
    }
    this.#identity = identity;
    if (this.isSynced) this.#fetchCurrent();
    if (this.isSynced && isNewCatalogue) this.reload();
    this.repaint();
  }

  /** @param {Lot} lot */
  #takeLot(lot) {
    // Lots from before the room had terms have no revision.
    if (lot.revision === undefined || lot.revision < (this.#lots.get(lot.lot)?.revision ?? 0)) return;
    if (lot.sale < (this.terms?.sale ?? 0)) return;
    this.#lots.set(lot.lot, lot);
    this.repaint();
  }

  /** Fetches the current lot if it is missing: a new listener is sent it only while it is open. */
  #fetchCurrent() {
    if (this.terms?.current && !this.current) this.refresh(this.terms.current);
  }

  /** @param {number} number */
  #forgetSalesBefore(number) {
    this.#lots = new Map([...this.#lots].filter(([, { sale }]) => sale >= number));
    this.#order = [];
    this.hasCatalogue = false;
  }

  #forget() {
    this.#resets += 1;
    this.#loading.abort();
    this.#lots.clear();
    this.#order = [];
    this.terms = null;
    this.notice = null;
    this.hasCatalogue = false;
    this.isSynced = false;
  }
}
