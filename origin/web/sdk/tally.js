// Counts a run's start, stalls and reconnects, and words them as CMCD's events.
import { cmcdState } from './cmcd.js';
import { randomId } from './source.js';

/** @import { PlayerState } from './types.js' */

const REPORT_MS = 60_000;

export class Tally {
  counts = { startupMs: /** @type {number | null} */ (null), stalls: 0, reconnects: 0 };
  /** CMCD's session id. */
  session = randomId();
  #startedAt = performance.now();
  #reportedAt = this.#startedAt;
  /**
   * Since when the video has stood.
   * @type {number | null}
   */
  #standsSince = null;
  /** How long it stood before that. */
  #stoodMs = 0;
  /** Whether the node is still to be told the start-up time. */
  #owesStartup = true;

  get hasStarted() {
    return this.counts.startupMs !== null;
  }

  notePlaying() {
    const now = performance.now();
    this.counts.startupMs ??= now - this.#startedAt;
    this.#stoodMs += now - (this.#standsSince ?? now);
    this.#standsSince = null;
  }

  /** @param {'stalls' | 'reconnects'} cause */
  noteStandstill(cause) {
    this.counts[cause] += 1;
    this.#standsSince ??= performance.now();
  }

  /** A wait for the stream is neither a start-up nor a stall. */
  noteNoStream() {
    this.#owesStartup = false;
    this.#standsSince = null;
  }

  /** True once a minute. */
  takeTurnToReport() {
    const isDue = performance.now() - this.#reportedAt >= REPORT_MS;
    if (isDue) this.#reportedAt = performance.now();
    return isDue;
  }

  /** The start-up time, once; otherwise false. */
  takeStartup() {
    const { startupMs } = this.counts;
    if (startupMs === null || !this.#owesStartup) return false;
    this.#owesStartup = false;
    return Math.round(startupMs);
  }

  /**
   * @param {PlayerState} state
   * @param {number} time by the stream's clock
   */
  event(state, time) {
    const { stalls, reconnects } = this.counts;
    const now = performance.now();
    const bsda = Math.round(this.#stoodMs + now - (this.#standsSince ?? now));
    return { e: 't', ts: Math.round(time), sta: cmcdState(state, this.hasStarted), bsa: stalls + reconnects, bsda };
  }
}
