// A receive-only peer connection with its WHEP session and media.
import { Session } from './session.js';
import { firstOf, nextEvent } from './waiting.js';
import { WebRtcStats } from './webrtc-stats.js';

/** How long a handover waits for the first frame; the stream may be audio only. */
const FIRST_FRAME_MS = 3000;

export class Connection {
  pc = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
  media = new MediaStream();
  session = new Session(this.pc);
  stats = new WebRtcStats(this.pc);
  video = this.pc.addTransceiver('video', { direction: 'recvonly' });
  #audio = this.pc.addTransceiver('audio', { direction: 'recvonly' });
  events = this.pc.createDataChannel('events');

  constructor() {
    this.pc.addEventListener('track', ({ track }) => this.media.addTrack(track));
  }

  /** A number that changes while media plays, also in a hidden tab; null before any has. */
  get progress() {
    const sources = this.pc.getReceivers().flatMap((one) => one.getSynchronizationSources());
    return sources.length > 0 ? Math.max(...sources.map(({ timestamp }) => timestamp)) : null;
  }

  get hasAudio() {
    return this.#audio.receiver.getSynchronizationSources().length > 0;
  }

  /** @param {number} milliseconds */
  setJitterBuffer(milliseconds) {
    for (const receiver of this.pc.getReceivers()) receiver.jitterBufferTarget = milliseconds;
  }

  /**
   * Waits for the first frame; throws if no media arrives.
   * @param {AbortSignal} signal
   */
  async waitForMedia(signal) {
    const offscreen = document.createElement('video');
    Object.assign(offscreen, { muted: true, autoplay: true, srcObject: this.media });
    offscreen.play().catch(() => {
      /* Frames are decoded anyway. */
    });
    await nextEvent(offscreen, ['loadeddata'], firstOf([signal, AbortSignal.timeout(FIRST_FRAME_MS)]));
    offscreen.srcObject = null;
    signal.throwIfAborted();
    if (this.progress === null) throw new Error('no media from that node');
  }
}
