// Ends a live stream's preview, and shows the operator's offer until the viewer has paid.
import { PlayerError, explain } from './errors.js';
import { DENIED, hasStatus } from './request.js';
import { pause } from './waiting.js';

/** @import { PlaybackState } from './playback-state.js' */
/** @import { StreamStatus } from './status.js' */

/** The node may end a preview this much earlier than the player expects: it counts in whole seconds. */
const PREVIEW_MARGIN_MS = 1500;
const PAYMENT_POLL_MS = 2000;

export class Paywall {
  #status;
  #state;

  /**
   * @param {StreamStatus} status
   * @param {PlaybackState} state
   */
  constructor(status, state) {
    this.#status = status;
    this.#state = state;
  }

  throwIfPreviewIsOver() {
    if (this.#status.isLocked()) throw new PlayerError('payment-required');
  }

  /**
   * If the paywall has ended an attempt, waits until the viewer has paid or `signal` aborts, and returns true.
   * @param {unknown} cause the attempt's error
   * @param {AbortSignal} signal
   */
  async awaitPayment(cause, signal) {
    const status = this.#status;
    const isPreviewOver = status.isLocked(PREVIEW_MARGIN_MS);
    const wasRefused = hasStatus(cause, ...DENIED) && explain(cause).code !== 'unsupported';
    if (!isPreviewOver && !wasRefused) return false;

    // Only the status says whether a refusal comes with an offer.
    await status.poll();
    const mustPay = status.isLocked(PREVIEW_MARGIN_MS);
    while (status.offer && status.isLocked(PREVIEW_MARGIN_MS) && !signal.aborted) {
      const error = new PlayerError('payment-required');
      error.message = status.offer.reason;
      error.url = status.offer.url;
      this.#state.fail('locked', error);
      await pause(PAYMENT_POLL_MS, signal);
      if (!signal.aborted) await status.poll();
    }
    if (this.#state.name === 'locked') this.#state.recover('connecting');
    return isPreviewOver || mustPay || signal.aborted;
  }
}
