// A player's state, with the message and the error that explain it.
import { STATE_MESSAGES } from './texts.js';

/** @import { PlayerError } from './errors.js' */
/** @import { Emit, PlayerState } from './types.js' */

/** After an outage, a stream that is not live counts as interrupted for this long: its publisher must reconnect too. */
const COMEBACK_MS = 15_000;
/** The errors that say that the node, its webhook or the page's token service is down. */
const OUTAGES = ['offline', 'unreachable', 'access-unavailable', 'no-token'];

export class PlaybackState {
  /** @type {PlayerState} */
  name = 'idle';
  message = '';
  /** @type {PlayerError | null} */
  error = null;
  #outageAt = -Infinity;
  #owner;

  /**
   * @param {object} owner
   * @param {(state: PlayerState, message: string) => void} owner.onState called before the event `state`
   * @param {(error: PlayerError | null) => void} owner.onError called whenever `error` is set or cleared
   * @param {Emit} owner.emit
   */
  constructor(owner) {
    this.#owner = owner;
  }

  /** Whether an outage was seen a short time ago, and nothing has played since. */
  get followsOutage() {
    return performance.now() - this.#outageAt <= COMEBACK_MS;
  }

  /**
   * @param {PlayerState} name
   * @param {string} message
   */
  set(name, message = Reflect.get(STATE_MESSAGES, name) ?? '') {
    if (name === this.name && message === this.message) return;
    this.name = name;
    this.message = message;
    this.#owner.onState(name, message);
    this.#owner.emit('state', { state: name, message });
  }

  /**
   * Enters a state because of an error. A repeat of the last error is no event, unless it is fatal.
   * @param {PlayerState} name
   * @param {PlayerError} error
   */
  fail(name, error) {
    const isNew = error.code !== this.error?.code || error.fatal;
    this.error = error;
    this.#owner.onError(error);
    if (OUTAGES.includes(error.code)) this.#outageAt = performance.now();
    this.set(name, error.message);
    if (isNew) this.#owner.emit('error', error);
  }

  /**
   * Enters a state that has no error.
   * @param {PlayerState} name
   */
  recover(name) {
    if (name === 'playing') this.#outageAt = -Infinity;
    this.clearError();
    this.set(name);
  }

  clearError() {
    this.error = null;
    this.#owner.onError(null);
  }
}
