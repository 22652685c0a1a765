// A bidder's receipts, kept in the browser across reloads and shared by its tabs.

/** @import { Receipt } from '../sdk/types.js' */

export class Receipts {
  /** @type {Receipt[]} oldest first */
  all = [];
  /** False if the browser refuses to store them: they then last as long as the page. */
  areStored = true;
  #prefix;

  /**
   * @param {string} stream
   * @param {string} subject
   */
  constructor(stream, subject) {
    // One item for each receipt, so that two tabs cannot overwrite each other's.
    this.#prefix = `headwater.receipt ${JSON.stringify([stream, subject])} `;
    this.load();
  }

  load() {
    const byHash = new Map(this.all.map((receipt) => [receipt.hash, receipt]));
    try {
      for (const key of this.#keys()) {
        const receipt = JSON.parse(localStorage[key]);
        byHash.set(receipt.hash, receipt);
      }
    } catch {
      this.areStored = false;
    }
    this.all = [...byHash.values()].sort((a, b) => a.time - b.time);
  }

  /** @param {Receipt} receipt */
  add(receipt) {
    this.all.push(receipt);
    try {
      localStorage.setItem(this.#prefix + receipt.hash, JSON.stringify(receipt));
    } catch {
      this.areStored = false;
    }
  }

  clear() {
    this.all = [];
    try {
      for (const key of this.#keys()) localStorage.removeItem(key);
    } catch {
      this.areStored = false;
    }
  }

  #keys() {
    return Object.keys(localStorage).filter((key) => key.startsWith(this.#prefix));
  }
}
