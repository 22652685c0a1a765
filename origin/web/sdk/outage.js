// Tells a lost network from a silent stream, and notices soon when the node can be reached again.
import { PlayerError } from './errors.js';
import { WATCH_MS, watch } from './reachability.js';
import { firstOf, pause } from './waiting.js';

/** @import { Route } from './route.js' */

/** The first probe's timeout, besides two of the link's round trips. */
const CHECK_MS = 1000;
const SUSPECT_MS = 3000;
/** The longest interval between probes that fail at once. */
export const OUTAGE_PROBE_MS = 1000;
/** After this long, those get rarer to spare the battery. The browser's `online` event still ends the outage at once. */
const LONG_OUTAGE_MS = 600_000;

/** A machine without any network is never online, and yet reaches a node of its own. */
let hasBeenOnline = Boolean(globalThis.navigator?.onLine);

export class Outage {
  /**
   * Null while the node answers.
   * @type {AbortController | null}
   */
  #probing = null;
  /** Ends a probe, or the wait for the next, because the network has changed. */
  #change = new AbortController();
  #suspectedAt = -Infinity;
  #route;
  #owner;
  #signal;

  /**
   * @param {Route} route
   * @param {object} owner
   * @param {() => number} owner.roundTripMs Infinity while unknown
   * @param {() => void} owner.onReturn the node that was lost answers again
   * @param {AbortSignal} signal
   */
  constructor(route, owner, signal) {
    this.#route = route;
    this.#owner = owner;
    this.#signal = signal;
    const onChange = () => {
      hasBeenOnline = true;
      this.#change.abort();
      this.check();
    };
    for (const type of ['online', 'offline']) window.addEventListener(type, onChange, { signal });
    signal.addEventListener('abort', () => this.end());
  }

  get isOn() {
    return this.#probing !== null || this.#route.allDown;
  }

  /** What to tell the user. Only the browser can know that the fault is on this side. */
  get error() {
    const isOffline = hasBeenOnline && navigator.onLine === false;
    return new PlayerError(isOffline ? 'offline' : 'unreachable');
  }

  /** Like `check`, for a delay that a slow link may cause as well: rarely, and with more patience. */
  suspect() {
    if (performance.now() - this.#suspectedAt < WATCH_MS) return;
    this.#suspectedAt = performance.now();
    this.check(SUSPECT_MS);
  }

  /**
   * Asks the node. If it does not answer, an outage has begun.
   * @param {number} patienceMs
   */
  async check(patienceMs = CHECK_MS) {
    if (this.#probing) return;
    const { server } = this.#route;
    const timeoutMs = Math.min(patienceMs + 2 * Math.ceil(this.#owner.roundTripMs()), WATCH_MS);
    const isUp = await Promise.race([watch(server.url, this.#signal), pause(timeoutMs)]);
    if (isUp || this.#probing || this.#signal.aborted || server !== this.#route.server) return;
    this.#keepProbing();
  }

  /** Ends it without `onReturn`, as when data has arrived. */
  end() {
    this.#probing?.abort();
    this.#probing = null;
  }

  async #keepProbing() {
    const probing = new AbortController();
    const { signal } = probing;
    const beganAt = performance.now();
    this.#probing = probing;
    this.#route.leaving.addEventListener('abort', () => this.end(), { signal });
    while (!signal.aborted) {
      this.#change = new AbortController();
      const until = firstOf([signal, this.#change.signal]);
      const sentAt = performance.now();
      const isUp = await watch(this.#route.server.url, until);
      if (signal.aborted) return;
      if (isUp) {
        this.end();
        this.#route.noteReturn();
        this.#owner.onReturn();
        return;
      }
      const tookMs = performance.now() - sentAt;
      const intervalMs = sentAt - beganAt > LONG_OUTAGE_MS ? WATCH_MS : OUTAGE_PROBE_MS;
      await pause(intervalMs * (0.5 + Math.random() / 2) - tookMs, until);
    }
  }
}
