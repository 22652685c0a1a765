// The globals of a page, made of the other fakes.
import { setMaxListeners } from 'node:events';
import { FakeMediaDevices, FakeMediaStream, FakeTrack } from './devices.mjs';
import { FakeElement } from './element.mjs';
import { FakeMediaSource, createObjectUrl } from './media-source.mjs';
import { CODECS, FakePeerConnection, WebRtcStack } from './peer-connection.mjs';
import { FakeRoomSocket } from './room-socket.mjs';
import { FakeVideo } from './video.mjs';

export const PAGE = 'https://shop.example';

// Browsers have no such limit.
setMaxListeners(0);

const createElement = (name) => (name === 'video' ? new FakeVideo() : new FakeElement(name));

function newDocument() {
  return Object.assign(new EventTarget(), {
    hidden: false,
    body: new FakeElement('body'),
    createElement,
    createElementNS: (_, name) => createElement(name),
  });
}

/** Gives the process a new page. Returns what a test may change in it. */
export function openPage(network) {
  const webrtc = new WebRtcStack();
  const mediaDevices = new FakeMediaDevices();
  const RTCPeerConnection = FakePeerConnection.bind(null, network, webrtc);
  const globals = {
    window: Object.assign(new EventTarget(), { location: new URL(PAGE), isSecureContext: true, RTCPeerConnection }),
    document: newDocument(),
    navigator: { mediaDevices, connection: new EventTarget(), sendBeacon() {} },
    fetch: network.fetch,
    WebSocket: class extends FakeRoomSocket {
      constructor(address) {
        super(network, address);
      }
    },
    RTCPeerConnection,
    RTCRtpSender: { getCapabilities: (kind) => ({ codecs: [CODECS[kind]] }) },
    MediaSource: FakeMediaSource,
    MediaStream: FakeMediaStream,
    MediaStreamTrack: FakeTrack,
    Option: class extends FakeElement {
      constructor(text, value) {
        super('option');
        Object.assign(this, { textContent: text, value });
      }
    },
    CSSStyleSheet: class {
      replaceSync() {}
    },
    getComputedStyle: () => ({}),
    matchMedia: () => ({ matches: false }),
  };
  // Node.js has a `navigator` without a setter.
  for (const [name, value] of Object.entries(globals)) {
    Object.defineProperty(globalThis, name, { value, configurable: true, writable: true });
  }
  URL.createObjectURL = createObjectUrl;
  return { webrtc, mediaDevices };
}

/** Players and publishers stop. */
export function leavePage() {
  window.dispatchEvent(new Event('pagehide'));
}
