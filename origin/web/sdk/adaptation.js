// Measures the throughput of HTTP responses, and chooses the rendition that it carries.

/** @import { Rendition } from './playlist.js' */

const HALF_LIFE_MS = 1500;
/** Assumed until it is measured, in bits per second. */
const FIRST_THROUGHPUT = 4e6;
/** Fewer bytes give no reliable throughput. */
const MEASURED_BYTES_MIN = 8000;
/** Throughput as a multiple of a rendition's bitrate: to switch to it, and to stay on it. */
const HEADROOM_UP = 1.5;
const HEADROOM_STAY = 1.1;
/** No switch up follows a switch down within this time. It doubles whenever the link forces one. */
const SETTLE_FIRST_MS = 3000;
const SETTLE_MAX_MS = 48_000;

export class Adaptation {
  #sum = { bytes: 0, milliseconds: 0, at: 0 };
  /** @type {number | null} */
  throughput = null;
  #switchedAt = -Infinity;
  #settleMs = SETTLE_FIRST_MS;

  /**
   * Records a transfer. The wait for a part to be made does not count.
   * @param {number} bytes
   * @param {number} milliseconds
   * @param {number} at
   */
  note(bytes, milliseconds, at) {
    const kept = 0.5 ** ((at - this.#sum.at) / HALF_LIFE_MS);
    this.#sum = {
      bytes: this.#sum.bytes * kept + bytes,
      milliseconds: this.#sum.milliseconds * kept + milliseconds,
      at,
    };
    if (this.#sum.bytes > MEASURED_BYTES_MIN)
      this.throughput = (this.#sum.bytes * 8000) / Math.max(this.#sum.milliseconds, 1);
  }

  /**
   * The rendition to play next.
   * @param {Rendition[]} allowed largest first, not empty
   * @param {Rendition | null} current
   * @param {number} now
   */
  choose(allowed, current, now) {
    const throughput = this.throughput ?? FIRST_THROUGHPUT;
    const playing = allowed.find(({ folder }) => folder === current?.folder);
    const isSettled = !playing || (this.throughput !== null && now - this.#switchedAt > this.#settleMs);
    /** @param {Rendition} one */
    const fits = (one) => {
      if (one === playing) return this.throughput === null || throughput > one.bitrate * HEADROOM_STAY;
      return throughput > one.bitrate * HEADROOM_UP && (isSettled || one.bitrate < (playing?.bitrate ?? 0));
    };
    return allowed.find(fits) ?? allowed[allowed.length - 1];
  }

  /**
   * @param {boolean} isForced whether the link could not carry the last rendition
   * @param {number} now
   */
  noteSwitch(isForced, now) {
    const settleMs = now - this.#switchedAt > 2 * SETTLE_MAX_MS ? SETTLE_FIRST_MS : this.#settleMs;
    this.#settleMs = Math.min(isForced ? settleMs * 2 : settleMs, SETTLE_MAX_MS);
    this.#switchedAt = now;
  }

  /** Lets the next choice switch up at once, as when the viewer has lifted a limit. */
  settle() {
    this.#switchedAt = -Infinity;
  }
}
