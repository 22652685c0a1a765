// A receive-only peer connection with its WHEP session and media.
import { Session } from './session.js';
import { firstOf, nextEvent, pause } from './waiting.js';
import { WebRtcStats } from './webrtc-stats.js';

/** How long a handover waits for the first frame; the stream may be audio only. */
const FIRST_FRAME_MS = 3000;
/** After this long without media, the node is asked for the session. While it has it, the wait doubles. */
const SILENCE_MS = 1000;
const SILENCE_MAX_MS = 16_000;

export class Connection {
  pc = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
  media = new MediaStream();
  session = new Session(this.pc);
  stats = new WebRtcStats(this.pc);
  video = this.pc.addTransceiver('video', { direction: 'recvonly' });
  #audio = this.pc.addTransceiver('audio', { direction: 'recvonly' });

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
   * Resolves with a reason once the node has forgotten the session, as after a restart. The browser would take eight
   * seconds to give the connection up.
   * @param {AbortSignal} signal
   */
  async forgotten(signal) {
    for (let [waitMs, silentMs] = [SILENCE_MS, 0]; !signal.aborted;) {
      const before = this.progress;
      await pause(SILENCE_MS, signal);
      silentMs += SILENCE_MS;
      if (before === null || this.progress !== before) [waitMs, silentMs] = [SILENCE_MS, 0];
      if (silentMs < waitMs || signal.aborted) continue;
      const exists = await this.session.exists();
      if (exists === false && this.progress === before) return 'forgotten';
      [waitMs, silentMs] = [exists ? Math.min(2 * waitMs, SILENCE_MAX_MS) : SILENCE_MS, 0];
    }
    return null;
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
