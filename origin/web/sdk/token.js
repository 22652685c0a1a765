// A client's token: a text, or what a function gives, which is asked again before the token expires.
import { messageOf } from './request.js';
import { backOff, pause } from './waiting.js';

/** @import { TokenSource } from './types.js' */

/** The function is asked this long before the expiry, or at half of the time left. Hidden tabs delay timers a minute. */
const RENEW_AHEAD_MS = 150_000;
const RENEW_AFTER_MIN_MS = 1000;
/** Longer timers fire at once. */
const TIMER_MAX_MS = 2 ** 31 - 1;
const FUNCTION_TIMEOUT_MS = 10_000;

/**
 * When a JWT expires; Infinity for any other token.
 * @param {string | null} token
 */
function expiryOf(token) {
  try {
    const [, payload] = (token ?? '').split('.');
    const claims = JSON.parse(atob(payload.replaceAll('-', '+').replaceAll('_', '/')));
    return claims.exp * 1000 || Infinity;
  } catch {
    return Infinity;
  }
}

/** The event `fresh` says that open sessions should be given `value`. */
export class Token extends EventTarget {
  /** @type {string | null} */
  value = null;
  /** @type {TokenSource} */
  #source = null;
  /** Whether the function must be asked before the next connection. */
  #isStale = false;
  #isInUse = false;
  /**
   * By this device's clock, once a node has said it.
   * @type {number | null}
   */
  #expiresAt = null;
  /** @type {number | undefined} */
  #timer;

  /** @param {TokenSource} [source] */
  constructor(source) {
    super();
    this.replace(source);
  }

  get hasFunction() {
    return typeof this.#source === 'function';
  }

  /**
   * Returns false if one function merely follows another, as with each render of a React component.
   * @param {TokenSource} [source]
   */
  replace(source) {
    const hadFunction = this.hasFunction;
    this.#source = source || null;
    if (typeof source !== 'function') {
      this.#isStale = false;
      if ((source || null) !== this.value || hadFunction) this.#take(source);
      return true;
    }
    if (hadFunction) return false;
    this.#isStale = true;
    if (this.#isInUse) this.#renew();
    return true;
  }

  /** A token for a single request, outside a run. */
  async once() {
    return typeof this.#source === 'function' ? this.#source() : this.value;
  }

  /** Makes `ready` ask the function again. */
  discard() {
    this.#isStale = this.hasFunction;
  }

  /**
   * Resolves once `value` is current or `signal` aborts. Until then it asks a function that fails again and again.
   * @param {AbortSignal} signal ends the renewals too
   * @param {(reason: string) => void} onFailure
   */
  async ready(signal, onFailure) {
    if (!this.#isInUse && !signal.aborted) signal.addEventListener('abort', () => this.#stop(), { once: true });
    this.#isInUse = !signal.aborted;
    for (let tries = 0; this.#isStale && !signal.aborted; tries += 1) {
      try {
        await this.#ask();
      } catch (error) {
        if (!signal.aborted) onFailure(messageOf(error));
        await pause(backOff(tries + 2), signal);
      }
    }
  }

  /**
   * Plans the renewal by a node's answer about `value`. Only the first counts: a webhook grants anew each time.
   * @param {string | null} value
   * @param {number | null} [leftMs]
   */
  noteLifetime(value, leftMs) {
    if (value !== this.value || typeof leftMs !== 'number' || this.#expiresAt !== null) return;
    this.#expiresAt = Date.now() + leftMs;
    this.#plan();
  }

  #plan() {
    clearTimeout(this.#timer);
    if (!this.#isInUse || !this.hasFunction) return;
    // A cache in front of the node may pass on nothing but media.
    const leftMs = (this.#expiresAt ?? expiryOf(this.value)) - Date.now();
    // From then on the node refuses, and the owner calls `ready`.
    if (leftMs <= 0 || leftMs === Infinity) return;
    const delayMs = Math.max(leftMs - RENEW_AHEAD_MS, leftMs / 2, RENEW_AFTER_MIN_MS);
    this.#timer = setTimeout(() => this.#renew(), Math.min(delayMs, TIMER_MAX_MS));
  }

  #renew() {
    this.#ask().catch((error) => {
      console.warn('the token function has failed:', messageOf(error));
      this.#plan();
    });
  }

  async #ask() {
    const source = this.#source;
    if (typeof source !== 'function') return;
    const answered = new AbortController();
    const late = pause(FUNCTION_TIMEOUT_MS, answered.signal).then(() => {
      if (!answered.signal.aborted) throw new Error('the token function has not answered');
      return null;
    });
    // As an async function, it turns a throw into a rejection.
    const callSource = async () => source();
    const value = await Promise.race([callSource(), late]).finally(() => answered.abort());
    if (value && typeof value !== 'string') throw new Error('the token function must return a string');
    if (!this.hasFunction) return;
    this.#isStale = false;
    this.#take(value);
  }

  /** @param {string | null} [value] */
  #take(value) {
    clearTimeout(this.#timer);
    this.value = value || null;
    this.#expiresAt = null;
    this.#plan();
    this.dispatchEvent(new Event('fresh'));
  }

  #stop() {
    clearTimeout(this.#timer);
    this.#isInUse = false;
    this.#expiresAt = null;
    this.discard();
  }
}
