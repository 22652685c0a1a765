// Decides when a WebRTC connection is replaced because its audio buffer is far too long.
//
// After a publisher or a link has been slow, the late audio arrives at once. The browser plays all of it, holds the video
// back to match, and takes a minute to catch up. A page cannot empty that buffer, but a new connection starts at live.

/** A buffer counts as too long if it exceeds the target latency by this much, for this long. */
const EXCESS_MS = 600;
const EXCESS_FOR_MS = 1500;
/** A link that loses more needs its buffer, and could not carry a second connection. */
const LOSS_MAX = 0.02;
/** The pause after a replacement. It doubles while the excess returns, as with a source that always sends in bursts. */
const PAUSE_MS = { first: 15_000, longest: 960_000 };

export class AudioBacklog {
  /**
   * When the excess began, and the packets until then.
   * @type {{at: number, lost: number, received: number} | null}
   */
  #began = null;
  #pause = { until: -Infinity, lengthMs: 0 };

  /**
   * Takes a measurement, and tells whether to replace the connection now.
   * @param {number} at
   * @param {number | null} excessMs the audio buffer less the target latency; null if no audio was played
   * @param {{lost?: number | null, received?: number | null}} packets the connection's totals
   * @param {boolean} [isLinkNarrow] such a link loses nothing while the node spares it, but has no room either
   */
  isDue(at, excessMs, packets, isLinkNarrow) {
    const now = { at, lost: packets.lost ?? 0, received: packets.received ?? 0 };
    const isExcessive = (excessMs ?? 0) > EXCESS_MS;
    this.#began = isExcessive ? (this.#began ?? now) : null;
    const began = this.#began;
    if (!began || at - began.at < EXCESS_FOR_MS) return false;
    this.#began = now;
    const { until, lengthMs } = this.#pause;
    const isLossy = now.lost - began.lost >= LOSS_MAX * (now.received - began.received);
    if (at < until || isLossy || isLinkNarrow) return false;
    const nextMs = at - until < lengthMs ? Math.min(2 * lengthMs, PAUSE_MS.longest) : PAUSE_MS.first;
    this.#pause = { until: at + nextMs, lengthMs: nextMs };
    return true;
  }
}
