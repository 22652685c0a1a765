// What the browser says about itself and its device.

/** @import { Device } from './check-types.js' */

const CODECS = {
  'H.264': 'video/mp4; codecs="avc1.42E01E"',
  'H.264 High': 'video/mp4; codecs="avc1.640028"',
  'H.265': 'video/mp4; codecs="hvc1.1.6.L93.B0"',
  VP9: 'video/mp4; codecs="vp09.00.10.08"',
  AV1: 'video/mp4; codecs="av01.0.04M.08"',
  AAC: 'audio/mp4; codecs="mp4a.40.2"',
  Opus: 'audio/mp4; codecs="opus"',
};
/** Listed among WebRTC's codecs, but they carry no media of their own. */
const REPAIR_FORMATS = /^(rtx|red|ulpfec|flexfec.*|cn|telephone-event)$/i;

/** @param {(type: string) => unknown} isSupported */
function codecsBy(isSupported) {
  const supported = Object.entries(CODECS).filter(([, type]) => isSupported(type));
  return supported.map(([name]) => name);
}

function webRtcCodecs() {
  const codecs = ['video', 'audio'].flatMap((kind) => window.RTCRtpReceiver?.getCapabilities?.(kind)?.codecs ?? []);
  const names = new Set(codecs.map(({ mimeType }) => mimeType.split('/')[1]));
  return [...names].filter((name) => !REPAIR_FORMATS.test(name));
}

function describeNetwork() {
  const connection = navigator.connection ?? {};
  const known = ['type', 'effectiveType', 'downlink', 'saveData'].filter((name) => name in connection);
  return known.map((name) => `${name}=${Reflect.get(connection, name)}`).join(', ');
}

/** @param {HTMLVideoElement} video */
function featuresOf(video) {
  const receiver = window.RTCRtpReceiver?.prototype ?? {};
  return {
    'Secure context': window.isSecureContext,
    RTCPeerConnection: Boolean(window.RTCPeerConnection),
    jitterBufferTarget: 'jitterBufferTarget' in receiver,
    playoutDelayHint: 'playoutDelayHint' in receiver,
    MediaSource: Boolean(window.MediaSource),
    ManagedMediaSource: Boolean(window.ManagedMediaSource),
    'Native HLS': video.canPlayType('application/vnd.apple.mpegurl') !== '',
    'Encrypted media': 'requestMediaKeySystemAccess' in navigator,
    requestVideoFrameCallback: 'requestVideoFrameCallback' in video,
    'Element full screen': Boolean(document.fullscreenEnabled),
    'Element full screen (webkit)': Boolean(Reflect.get(document, 'webkitFullscreenEnabled')),
    'Video full screen (webkit)': 'webkitEnterFullscreen' in video,
    'Picture in picture': Boolean(document.pictureInPictureEnabled),
    'Picture in picture (webkit)': 'webkitSetPresentationMode' in video,
    'Wake lock': 'wakeLock' in navigator,
    'Media session': 'mediaSession' in navigator,
  };
}

/**
 * @param {HTMLVideoElement} video
 * @returns {Device}
 */
export function inspectDevice(video) {
  const mediaSource = window.MediaSource ?? window.ManagedMediaSource;
  const features = featuresOf(video);
  const webrtc = webRtcCodecs();
  const http = codecsBy((type) => mediaSource?.isTypeSupported(type));
  const native = codecsBy((type) => video.canPlayType(type));
  return {
    protocols: { webrtc: features.RTCPeerConnection, http: Boolean(mediaSource), native: features['Native HLS'] },
    hasH264: webrtc.includes('H264') || http.includes('H.264') || native.includes('H.264'),
    details: {
      'User agent': navigator.userAgent,
      Language: navigator.language,
      Screen: `${window.screen.width}x${window.screen.height} at ${window.devicePixelRatio}x`,
      Window: `${window.innerWidth}x${window.innerHeight}`,
      // An iPad has the user agent of a Mac.
      'Touch points': String(navigator.maxTouchPoints),
      Cores: String(navigator.hardwareConcurrency),
      Network: describeNetwork(),
      ...features,
      'WebRTC codecs': webrtc.join(', '),
      'MSE codecs': http.join(', '),
      'Video element codecs': native.join(', '),
    },
  };
}
