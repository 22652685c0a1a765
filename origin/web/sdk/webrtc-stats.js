// The statistics of a WHEP connection, and what they say about the stream.
import { DecoderWatch } from './decoder-watch.js';
import { codecOf, pathOf } from './session.js';

/** @import { Measurement } from './types.js' */

/** Without any packets for this long, not even keyframes, the publisher counts as away. */
const NO_PACKETS_MS = 2500;
/** Packets without delta frames for this long mean that a lossy link delivers only keyframes. */
const KEYFRAMES_ONLY_MS = 3000;
/** A link counts as narrow for this long after its video has stood still. */
const NARROW_MS = 5000;
/** About a second of audio. Video may start slightly later. */
const AUDIO_ONLY_PACKETS = 50;
/** The bitrate is the mean of this many measurements, 4 s, since keyframes have most of the bytes. */
const BITRATE_SAMPLES = 8;

export class WebRtcStats {
  /**
   * The mean time in the buffer of the audio that was played since the last measurement.
   * @type {number | null}
   */
  audioBufferMs = null;
  /** Whether the node seems to leave out frames for the link's sake: packets were lost, and the video keeps stopping. */
  isLinkNarrow = false;
  decoder = new DecoderWatch();
  #audio = { buffered: 0, emitted: 0 };
  #pc;
  /** @type {Record<'at' | 'bytes' | 'frames' | 'deltas' | 'freezes' | 'buffered' | 'emitted' | 'packets', number>[]} */
  #samples = [];
  #packetAt = performance.now();
  #deltaAt = performance.now();
  #stoppedAt = -Infinity;

  /** @param {RTCPeerConnection} pc */
  constructor(pc) {
    this.#pc = pc;
  }

  /** @param {RTCInboundRtpStreamStats | undefined} audio */
  #measureAudio(audio) {
    const buffered = audio?.jitterBufferDelay ?? 0;
    const emitted = audio?.jitterBufferEmittedCount ?? 0;
    const before = this.#audio;
    this.#audio = { buffered, emitted };
    this.audioBufferMs =
      emitted > before.emitted ? ((buffered - before.buffered) / (emitted - before.emitted)) * 1000 : null;
  }

  /** @returns {Promise<Measurement>} */
  async measure() {
    if (this.#pc.connectionState !== 'connected') return { stats: {}, state: null };
    const report = await this.#pc.getStats();
    /** @type {RTCInboundRtpStreamStats[]} */
    const inbound = [...report.values()].filter((one) => one.type === 'inbound-rtp');
    const [video, audio] = ['video', 'audio'].map((kind) => inbound.find((one) => one.kind === kind));
    this.#measureAudio(audio);
    this.decoder.note(performance.now(), Boolean(globalThis.document?.hidden), video);
    const frames = video?.framesDecoded ?? 0;
    const now = {
      at: performance.now(),
      bytes: (video?.bytesReceived ?? 0) + (audio?.bytesReceived ?? 0),
      frames,
      deltas: frames - (video?.keyFramesDecoded ?? 0),
      freezes: video?.freezeCount ?? 0,
      buffered: (video ?? audio)?.jitterBufferDelay ?? 0,
      emitted: (video ?? audio)?.jitterBufferEmittedCount ?? 0,
      packets: (video?.packetsReceived ?? 0) + (audio?.packetsReceived ?? 0),
    };
    const previous = this.#samples.at(-1) ?? { ...now, packets: -1, deltas: -1 };
    this.#samples = [...this.#samples.slice(-BITRATE_SAMPLES), now];
    const [oldest] = this.#samples;
    if (now.packets !== previous.packets) this.#packetAt = now.at;
    if (now.deltas !== previous.deltas) this.#deltaAt = now.at;
    const isSilent = now.at - this.#packetAt > NO_PACKETS_MS;
    // A static screen can also be nothing but keyframes for a while.
    const isLossy = (video?.packetsLost ?? 0) > 0 || (video?.nackCount ?? 0) > 0;
    if (frames === previous.frames || now.freezes !== previous.freezes) this.#stoppedAt = now.at;
    this.isLinkNarrow = isLossy && now.at - this.#stoppedAt < NARROW_MS;
    const seconds = (now.at - previous.at) / 1000;
    const emitted = now.emitted - previous.emitted;
    const rtt = pathOf(report).currentRoundTripTime;
    const stats = {
      bitrate: seconds > 0 ? ((now.bytes - oldest.bytes) * 8000) / (now.at - oldest.at) : null,
      fps: seconds > 0 ? (frames - previous.frames) / seconds : null,
      codec: codecOf(report, video),
      audioCodec: codecOf(report, audio),
      frames,
      dropped: video?.framesDropped ?? null,
      lost: (video?.packetsLost ?? 0) + (audio?.packetsLost ?? 0),
      received: now.packets,
      rttMs: rtt === undefined ? null : rtt * 1000,
      bufferMs: emitted > 0 ? ((now.buffered - previous.buffered) / emitted) * 1000 : null,
      keyframesOnly: isLossy && !isSilent && now.at - this.#deltaAt > KEYFRAMES_ONLY_MS,
    };
    const hasMedia = frames > 0 || (audio?.packetsReceived ?? 0) > AUDIO_ONLY_PACKETS;
    if (isSilent) return { stats, state: 'away' };
    return { stats, state: hasMedia ? 'playing' : null };
  }
}
