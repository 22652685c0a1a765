// The statistics of a WHIP connection, and what they say about the uplink and the CPU.
import { codecOf, pathOf } from './session.js';

/** @import { Limitation, PublisherStats } from './publisher-types.js' */

/** A limitation counts once this many more measurements have had it than not, and ends likewise. */
const LASTING = 5;
/** The node reports only the loss that is left after retransmissions, so those count too. */
const WEAK_LOSS_PERCENT = 10;
/** An uplink is weak if it is full at this share of the wanted bitrate. */
const WEAK_SHARE = 0.3;

export class UplinkStats {
  /** @type {{pc: RTCPeerConnection} & Record<'at' | 'bytes' | 'packets' | 'resent' | 'frames' | 'encodeTime', number> | null} */
  #previous = null;

  /**
   * @param {RTCPeerConnection} pc
   * @returns {Promise<PublisherStats>}
   */
  async measure(pc) {
    const report = await pc.getStats();
    const all = [...report.values()];
    /** @type {RTCOutboundRtpStreamStats[]} */
    const sent = all.filter((one) => one.type === 'outbound-rtp');
    // The largest simulcast layer.
    const video = sent
      .filter((one) => one.kind === 'video')
      .sort((one, other) => (other.frameWidth ?? 0) - (one.frameWidth ?? 0))[0];
    const audio = sent.find((one) => one.kind === 'audio');
    /** @type {{fractionLost?: number} | undefined} */
    const remote = all.find((one) => one.type === 'remote-inbound-rtp' && one.kind === (video ? 'video' : 'audio'));
    const { currentRoundTripTime: rtt, availableOutgoingBitrate } = pathOf(report);
    const now = {
      pc,
      at: performance.now(),
      bytes: sent.reduce((sum, one) => sum + (one.bytesSent ?? 0), 0),
      packets: video?.packetsSent ?? 0,
      resent: video?.retransmittedPacketsSent ?? 0,
      frames: video?.framesEncoded ?? 0,
      encodeTime: video?.totalEncodeTime ?? 0,
    };
    const previous = this.#previous?.pc === pc ? this.#previous : now;
    this.#previous = now;
    const seconds = (now.at - previous.at) / 1000;
    const frames = Math.max(0, now.frames - previous.frames);
    return {
      bitrate: seconds > 0 ? ((now.bytes - previous.bytes) * 8) / seconds : null,
      availableBitrate: availableOutgoingBitrate ?? null,
      fps: seconds > 0 ? frames / seconds : null,
      encodeMs: frames > 0 ? ((now.encodeTime - previous.encodeTime) / frames) * 1000 : null,
      width: video?.frameWidth ?? null,
      height: video?.frameHeight ?? null,
      codec: codecOf(report, video),
      audioCodec: codecOf(report, audio),
      keyframes: video?.keyFramesEncoded ?? null,
      plis: video?.pliCount ?? null,
      limited: video?.qualityLimitationReason ?? null,
      rttMs: rtt === undefined ? null : rtt * 1000,
      lossPercent: remote?.fractionLost === undefined ? null : remote.fractionLost * 100,
      resentPercent:
        now.packets > previous.packets
          ? (100 * (now.resent - previous.resent)) / (now.packets - previous.packets)
          : null,
      framesSent: video?.framesSent ?? 0,
    };
  }
}

/** Tells a lasting limitation from the start of a session, or from one bad second. */
export class Strain {
  /** @type {Limitation} */
  limitedBy = null;
  #scores = { bandwidth: 0, cpu: 0 };

  /**
   * @param {PublisherStats} stats
   * @param {number} wantedBitrate
   */
  note({ limited, lossPercent, resentPercent, availableBitrate, bitrate, codec }, wantedBitrate) {
    // A still image needs little, and then the browser's estimate stays low too.
    const available = codec ? (availableBitrate ?? Infinity) : Infinity;
    const isFull = available < wantedBitrate * WEAK_SHARE && (bitrate ?? 0) > available / 2;
    const present = {
      bandwidth: limited === 'bandwidth' || isFull || (lossPercent ?? 0) + (resentPercent ?? 0) > WEAK_LOSS_PERCENT,
      cpu: limited === 'cpu',
    };
    for (const cause of /** @type {const} */ (['bandwidth', 'cpu'])) {
      const score = Math.max(0, Math.min(this.#scores[cause] + (present[cause] ? 1 : -1), LASTING));
      this.#scores[cause] = score;
      if (score === 0 && this.limitedBy === cause) this.limitedBy = null;
      if (score === LASTING) this.limitedBy ??= cause;
    }
  }
}
