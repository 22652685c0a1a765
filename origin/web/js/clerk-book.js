// The sale as a clerk knows it: with the reserves, maximums and names that the room's feed leaves out.
import { DENIED, hasStatus } from '../sdk/request.js';
import { lotPath } from './clerk-api.js';
import { on } from './room-page.js';
import { SaleState } from './sale-state.js';
import { find, showNote } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { ClerkLot } from './types.js' */

/**
 * A lot with the number of the request that fetched it.
 * @typedef {{lot: ClerkLot, request: number}} Entry
 */

/**
 * Compares by revision, then by request: a lot's secrets can change without a new revision.
 * @param {Entry} entry
 * @param {Entry} known
 */
function isNewer(entry, known) {
  if (entry.lot.revision > known.lot.revision) return true;
  if (entry.lot.revision < known.lot.revision) return false;
  return entry.request > known.request;
}

export class Book {
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  #requests = 0;
  /**
   * The lots that are being fetched, and whether each has changed again since.
   * @type {Map<string, boolean>}
   */
  #fetching = new Map();
  #api;

  /**
   * @param {Room} room
   * @param {ClerkApi} api
   */
  constructor(room, api) {
    this.#api = api;
    this.sale = new SaleState(room, {
      all: () => this.#fetch('lots'),
      one: async (name) => (await this.#fetch(lotPath(name)))[0],
    });
    on(room, 'book', ({ lot }) => this.#follow(lot));
    on(room, 'lot', ({ lot, revision }) => {
      // Lots that arrive before `synced` need no request: the catalogue is fetched then.
      if (this.sale.isSynced && revision > (this.#entries.get(lot)?.lot.revision ?? -1)) this.#follow(lot);
    });
    on(room, 'reset', () => this.#entries.clear());
    on(room, 'state', () => {
      // `book` messages are not repeated after a lost connection.
      if (room.state === 'open' && this.sale.terms) this.sale.reload();
    });
  }

  /**
   * A lot's secrets. They may be a moment older than the lot.
   * @param {Lot} lot
   */
  secretsOf({ lot, sale }) {
    const secrets = this.#entries.get(lot)?.lot;
    return secrets?.sale === sale ? secrets : undefined;
  }

  /**
   * The leader's name, once it is known.
   * @param {Lot} lot
   */
  nameOfLeader(lot) {
    const secrets = this.secretsOf(lot);
    return secrets?.leader === lot.leader ? secrets.name : null;
  }

  /**
   * As `secretsOf`, but fetches them first if they are older than the lot. If that fails, they stay as they were.
   * @param {Lot} lot
   */
  async latestSecretsOf(lot) {
    if (this.secretsOf(lot)?.revision !== lot.revision) await this.sale.refresh(lot.lot);
    return this.secretsOf(lot);
  }

  /**
   * Fetches a lot again, with one request at a time however fast it changes.
   * @param {string} name
   */
  async #follow(name) {
    const isFetching = this.#fetching.has(name);
    this.#fetching.set(name, true);
    if (isFetching) return;
    while (this.#fetching.get(name)) {
      this.#fetching.set(name, false);
      await this.sale.refresh(name);
    }
    this.#fetching.delete(name);
  }

  /** @param {string} path of one lot or of all */
  async #fetch(path) {
    this.#requests += 1;
    const request = this.#requests;
    const answer = await this.#api.get(path).catch((error) => {
      if (hasStatus(error, ...DENIED)) {
        showNote(
          find('#refusal'),
          'This console needs a valid token with the right “clerk”, as ?token= in its address.',
        );
      }
      throw error;
    });
    showNote(find('#refusal'), '');
    /** @type {ClerkLot[]} */
    const lots = answer.lots ?? [answer];
    for (const lot of lots) {
      const known = this.#entries.get(lot.lot);
      const entry = { lot, request };
      if (!known || isNewer(entry, known)) this.#entries.set(lot.lot, entry);
    }
    return lots;
  }
}
