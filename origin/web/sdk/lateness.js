// Decides whether a viewer's connection is slow: the video stays far behind its target, or stalls often.

/** @import { PlayerState } from './types.js' */

const LATE_BY_MS = 3000;
const LATE_FOR_MS = 5000;
const STALLS = 4;
const STALLS_WITHIN_MS = 30_000;

export class Lateness {
  /** @type {number[]} */
  #stalledAt = [];
  /** @type {number | null} */
  #lateSince = null;

  /** A new connection is not yet late. Stalls still count. */
  restart() {
    this.#lateSince = null;
  }

  /** @param {number} at */
  noteStall(at) {
    this.#stalledAt = [...this.#stalledAt.slice(1 - STALLS), at];
  }

  /**
   * Only a video that plays or buffers can be late: in other states it stands for another reason.
   * @param {number} at
   * @param {PlayerState} state
   * @param {number | null} behindMs how far the frame on screen is behind the target latency; null if unknown
   */
  noteFrame(at, state, behindMs) {
    const canBeLate = state === 'playing' || state === 'buffering';
    if (canBeLate && behindMs === null) return;
    const isLate = canBeLate && behindMs !== null && behindMs > LATE_BY_MS;
    if (isLate) this.#lateSince ??= at;
    else this.#lateSince = null;
  }

  /** @param {number} now */
  isSlow(now) {
    const stallsOften = now - (this.#stalledAt.at(-STALLS) ?? -Infinity) < STALLS_WITHIN_MS;
    return stallsOften || now - (this.#lateSince ?? now) > LATE_FOR_MS;
  }
}
