// How a publisher's media is captured and encoded.

/** @import { Encoding } from './publisher-types.js' */

/** @type {Omit<Encoding, 'codec'>} */
export const ENCODING_DEFAULTS = { width: 1280, height: 720, fps: 30, bitrate: 2_500_000, layers: 1, audio: 'speech' };

/** The first is the default: HLS carries it without transcoding. */
export const VIDEO_CODECS = ['H264', 'VP8', 'VP9', 'AV1'];

/** The filters that help speech cut the quiet passages and long notes of music. */
export const AUDIO_PROFILES = {
  speech: {
    bitrate: 48_000,
    constraints: { echoCancellation: true, noiseSuppression: true, autoGainControl: true, channelCount: 1 },
  },
  music: {
    bitrate: 192_000,
    constraints: { echoCancellation: false, noiseSuppression: false, autoGainControl: false, channelCount: 2 },
  },
};

/**
 * The browser's formats of one video codec, best first, and its repair formats.
 * @param {string} name
 */
export function codecsFor(name) {
  const all = RTCRtpSender.getCapabilities('video')?.codecs ?? [];
  const mime = `video/${name.toLowerCase().replace('.', '')}`;
  const wanted = all.filter(({ mimeType }) => mimeType.toLowerCase() === mime);
  /**
   * Prefers the most widely decoded H.264: constrained baseline, non-interleaved packetization.
   * @param {RTCRtpCodec} codec
   */
  const score = ({ sdpFmtpLine = '' }) => {
    const packetization = sdpFmtpLine.includes('packetization-mode=1') ? 2 : 0;
    const profile = sdpFmtpLine.includes('42e01f') ? 1 : 0;
    return packetization + profile;
  };
  wanted.sort((a, b) => score(b) - score(a));
  const repair = all.filter(({ mimeType }) => /\/(rtx|red|ulpfec|flexfec-03)$/i.test(mimeType));
  return { wanted, repair };
}

/**
 * Those of the named video codecs that this browser can send.
 * @param {string[]} names
 */
export function sendableCodecs(names) {
  return names.filter((name) => codecsFor(name).wanted.length > 0);
}

/**
 * One encoding, or simulcast layers that each halve the resolution. The largest comes first: the
 * first is the preferred one (RFC 8853 §5.1), and Chromium starts it sooner in this order.
 * @param {Encoding} options
 * @returns {RTCRtpEncodingParameters[]}
 */
export function videoEncodings({ codec = '', bitrate, fps, layers }) {
  if (layers < 2) return [{ maxBitrate: bitrate, maxFramerate: fps }];
  // Without a scalability mode, VP9 and AV1 send SVC instead of independent layers.
  const mode = /VP9|AV1/i.test(codec) ? { scalabilityMode: 'L1T1' } : {};
  return Array.from({ length: Math.min(layers, 3) }, (_, index) => {
    const scale = 2 ** index;
    // A quarter of the pixels needs more than a quarter of the bitrate.
    const maxBitrate = Math.round(bitrate / scale ** 1.5);
    return { rid: `l${index}`, scaleResolutionDownBy: scale, maxBitrate, maxFramerate: fps, ...mode };
  });
}
