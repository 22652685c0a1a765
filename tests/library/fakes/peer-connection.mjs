// An `RTCPeerConnection` whose other end is a fake node's session. It counts packets instead of sending them.
import { FakeTrack } from './devices.mjs';
import { sessionOfAnswer } from './signalling.mjs';

/** Each kind has a packet, and the video a frame, this often. */
const PACKET_INTERVAL_MS = 100;
const PACKET_BYTES = 1200;
const PACKETS_PER_FRAME = 4;
const RTP_TICKS_PER_MS = 90;

export const CODECS = {
  video: { mimeType: 'video/H264', sdpFmtpLine: 'packetization-mode=1;profile-level-id=42e01f' },
  audio: { mimeType: 'audio/opus' },
};

/** How the browser's WebRTC behaves. Tests change it. */
export class WebRtcStack {
  connections = [];
  /** The silence after which Chromium calls a connection `disconnected`. */
  disconnectsAfterMs = 5000;
  /** As without a usable network. */
  failsAtOnce = false;
  /** Whether the video that arrives gives frames. */
  decodesVideo = true;
  /** What a sender's statistics report. */
  qualityLimitationReason = 'none';
  fractionLost = 0;
}

class Transceiver {
  frames = 0;

  constructor(kind, track, { direction }, transport) {
    this.kind = kind;
    this.currentDirection = direction;
    this.sender = {
      track,
      transport,
      replaceTrack: async (next) => {
        this.sender.track = next;
      },
      getParameters: () => ({ encodings: [{}] }),
      setParameters: async () => {},
    };
    const received = new FakeTrack(kind);
    this.receiver = {
      track: received,
      getSynchronizationSources: () => (received.newestFrame ? [received.newestFrame] : []),
    };
  }

  get isSender() {
    return this.currentDirection === 'sendonly';
  }

  get hasFrameToSend() {
    const { track } = this.sender;
    return track?.readyState === 'live' && track.hasFrames;
  }

  setCodecPreferences() {}

  receiveFrame(capturedAt) {
    this.frames += 1;
    const rtpTimestamp = (capturedAt * RTP_TICKS_PER_MS) % 2 ** 32;
    this.receiver.track.newestFrame = { timestamp: Date.now(), rtpTimestamp };
  }

  stats({ qualityLimitationReason, fractionLost, decodesVideo }) {
    const { kind, frames } = this;
    const packets = frames * PACKETS_PER_FRAME;
    const bytes = packets * PACKET_BYTES;
    const common = { id: `rtp-${kind}`, kind, codecId: `codec-${kind}` };
    const codec = { id: common.codecId, type: 'codec', ...CODECS[kind] };
    if (!this.isSender) {
      // Browsers report a received stream from its first packet on.
      if (frames === 0) return [];
      return [
        codec,
        {
          ...common,
          type: 'inbound-rtp',
          packetsReceived: packets,
          bytesReceived: bytes,
          framesDecoded: decodesVideo ? frames : 0,
        },
      ];
    }
    const sent = { packetsSent: packets, bytesSent: bytes, framesEncoded: frames, framesSent: frames };
    return [
      codec,
      { ...common, type: 'outbound-rtp', ...sent, qualityLimitationReason },
      { id: `remote-${kind}`, type: 'remote-inbound-rtp', kind, fractionLost },
    ];
  }
}

export class FakePeerConnection extends EventTarget {
  connectionState = 'new';
  signalingState = 'stable';
  localDescription = null;
  /** Set by a test: its packets are dropped, as after a change of network, but those of a new connection pass. */
  isPathLost = false;
  /** Its data channel, on which a test may deliver messages. */
  channel = null;
  #network;
  #stack;
  #transport = Object.assign(new EventTarget(), { state: 'new' });
  #transceivers = [];
  #session = null;
  #timer;
  #heardAt = 0;
  #bytesReceived = 0;

  constructor(network, stack) {
    super();
    this.#network = network;
    this.#stack = stack;
    stack.connections.push(this);
  }

  addTransceiver(trackOrKind, init) {
    const track = typeof trackOrKind === 'string' ? null : trackOrKind;
    const transceiver = new Transceiver(track?.kind ?? trackOrKind, track, init, this.#transport);
    this.#transceivers.push(transceiver);
    return transceiver;
  }

  getTransceivers() {
    return this.#transceivers;
  }

  getReceivers() {
    return this.#transceivers.map(({ receiver }) => receiver);
  }

  createDataChannel() {
    this.channel = Object.assign(new EventTarget(), { readyState: 'connecting' });
    return this.channel;
  }

  async createOffer() {
    return { type: 'offer', sdp: 'v=0\r\n' };
  }

  async setLocalDescription(description) {
    this.localDescription = description;
  }

  async setRemoteDescription({ sdp }) {
    this.#session = sessionOfAnswer(sdp);
    for (const { isSender, receiver } of this.#transceivers) {
      if (!isSender) this.dispatchEvent(Object.assign(new Event('track'), { track: receiver.track }));
    }
    this.#setState(this.#stack.failsAtOnce ? 'failed' : 'connecting');
    if (!this.#stack.failsAtOnce) this.#timer = setInterval(() => this.#exchangePackets(), PACKET_INTERVAL_MS);
  }

  async getStats() {
    const all = [
      { id: 'transport', type: 'transport', selectedCandidatePairId: 'pair' },
      { id: 'pair', type: 'candidate-pair', bytesReceived: this.#bytesReceived },
      ...this.#transceivers.flatMap((transceiver) => transceiver.stats(this.#stack)),
    ];
    return new Map(all.map((stats) => [stats.id, stats]));
  }

  /** As in browsers, it fires no event. */
  close() {
    clearInterval(this.#timer);
    this.connectionState = 'closed';
    this.signalingState = 'closed';
  }

  #exchangePackets() {
    const session = this.#session;
    const sending = this.#transceivers.filter(({ hasFrameToSend }) => hasFrameToSend);
    if (this.connectionState !== 'connecting') for (const transceiver of sending) transceiver.frames += 1;

    const reachesNode = this.#network.carriesWebRtc && !this.isPathLost && session.node.isUp;
    if (!reachesNode || !session.isOpen) {
      if (reachesNode && session.state === 'closed') this.#closeTransport();
      const isSilent = performance.now() - this.#heardAt > this.#stack.disconnectsAfterMs;
      if (isSilent && this.connectionState === 'connected') this.#setState('disconnected');
      return;
    }

    this.#heardAt = performance.now();
    this.#bytesReceived += PACKET_BYTES;
    session.isConnected = true;
    if (sending.length > 0) session.receiveFrame();
    const receiving = this.#transceivers.filter(({ kind }) => session.flowingKinds.includes(kind));
    for (const transceiver of receiving) transceiver.receiveFrame(session.node.cluster.now());
    this.#setState('connected');
  }

  #closeTransport() {
    if (this.#transport.state === 'closed') return;
    this.#transport.state = 'closed';
    this.#transport.dispatchEvent(new Event('statechange'));
  }

  #setState(state) {
    if (state === this.connectionState) return;
    this.connectionState = state;
    this.dispatchEvent(new Event('connectionstatechange'));
  }
}
