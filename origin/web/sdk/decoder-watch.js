// Notices a WebRTC decoder that gets video and gives no frames, as some phones' do with a profile that they did not offer.

/** For the first frame, and for later ones, which may have to wait for a keyframe after a loss. */
const PATIENCE_MS = { first: 5000, later: 12_000 };
/** A longer time between two measurements means that the page has slept. */
const INTERVAL_MAX_MS = 1000;

export class DecoderWatch {
  #previous = { at: 0, arrived: 0, decoded: 0 };
  /** For how long video has arrived since the last decoded frame. */
  #undecodedMs = 0;

  /**
   * @param {number} at
   * @param {boolean} isHidden
   * @param {Pick<RTCInboundRtpStreamStats, 'packetsReceived' | 'framesReceived' | 'framesDecoded'>} [video]
   */
  note(at, isHidden, { packetsReceived = 0, framesReceived = 0, framesDecoded: decoded = 0 } = {}) {
    // Later packets may be mere padding, as beside a static screen.
    const arrived = decoded === 0 ? packetsReceived : framesReceived;
    const previous = this.#previous;
    this.#previous = { at, arrived, decoded };
    // Phones stop decoding for a hidden page.
    if (decoded !== previous.decoded || isHidden) this.#undecodedMs = 0;
    else if (arrived > previous.arrived) this.#undecodedMs += Math.min(at - previous.at, INTERVAL_MAX_MS);
  }

  get hasFailed() {
    return this.#undecodedMs > (this.#previous.decoded === 0 ? PATIENCE_MS.first : PATIENCE_MS.later);
  }
}
