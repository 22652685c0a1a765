// Shows another camera over the player's video, which keeps the audio, the events and the clock.
import { Overlay } from './overlay.js';
import { Pacer } from './pacer.js';
import { backOff, pause } from './waiting.js';

/** @import { Sports } from './sports.js' */

/** A camera that is not in step by then is reported, and tried again. */
const OPEN_MS = 8000;
const BACK_OFFS_MAX = 3;
const RECORDED_MS = 6 * 3600_000;

export class Angles {
  /** @type {Overlay | null} */
  #overlay = null;
  /** The camera that is being followed, with the player's count of jumps or its paused frame. A change starts anew. */
  #wanted = '';
  #choice = new AbortController();
  #sports;

  /** @param {Sports} sports */
  constructor(sports) {
    this.#sports = sports;
  }

  /** @returns {string[]} */
  get streams() {
    return this.#sports.shared.status.sports.angles ?? [];
  }

  /** The camera on screen. @returns {string} */
  get shown() {
    return this.#overlay?.stream ?? this.#sports.stream;
  }

  /** @returns {string} */
  get chosen() {
    const { player, stream } = this.#sports;
    return this.streamOf(player.angle ?? stream);
  }

  /** @returns {HTMLVideoElement} */
  get video() {
    return this.#overlay?.video ?? this.#sports.player.video;
  }

  /** @param {string} angle a stream's name, or its last part */
  streamOf(angle) {
    if (this.streams.includes(angle)) return angle;
    return this.streams.find((stream) => stream.endsWith(`/${angle}`)) ?? angle;
  }

  update() {
    const { player, stream, isBlocked } = this.#sports;
    const isUnseen = isBlocked || document.hidden || ['waiting', 'ended'].includes(player.state);
    const chosen = isUnseen ? stream : this.chosen;
    const isStill = player.state === 'paused';
    const wanted = `${chosen} ${isStill ? player.mediaTime : this.#sports.jumps}`;
    const hasFrame = player.mediaTime && (isStill || player.state === 'playing');
    if (wanted !== this.#wanted && (chosen === stream || hasFrame)) {
      this.#wanted = wanted;
      this.#choice.abort();
      this.#choice = new AbortController();
      // Another camera plays on until the chosen one is there.
      if (isStill || chosen === this.shown) this.#overlay?.freeze();
      if (chosen === stream) this.#show(null);
      else if (player.running || chosen !== this.shown) this.#follow(chosen, isStill, this.#choice.signal);
    }
    this.#announce();
  }

  #announce() {
    if (this.streams.length > 0)
      this.#sports.announce('angle', { angle: this.shown, angles: this.streams, video: this.video });
  }

  /** @param {Overlay | null} overlay */
  #show(overlay) {
    this.#overlay?.close();
    this.#overlay = overlay;
    overlay?.reveal();
    this.#sports.replay.placeLive();
    this.#announce();
  }

  /**
   * While the camera fails, the player's own video is shown.
   * @param {string} stream
   * @param {boolean} isStill
   * @param {AbortSignal} signal
   */
  async #follow(stream, isStill, signal) {
    for (let failures = 0; !signal.aborted;) {
      const overlay = new Overlay(this.#sports, stream, 'angle');
      const pacer = new Pacer(this.#sports, overlay, isStill);
      try {
        await this.#open(overlay, pacer, signal);
        failures = 0;
        this.#show(overlay);
        if (isStill) {
          overlay.freeze();
          return;
        }
        await pacer.keepInStep();
      } catch (error) {
        if (failures === 0 && !signal.aborted) this.#sports.notify('no-angle', overlay.signal.reason ?? error);
        failures += 1;
        if (overlay !== this.#overlay) overlay.close();
      }
      if (signal.aborted) return;
      this.#show(null);
      if (isStill) return;
      await pause(backOff(Math.min(failures, BACK_OFFS_MAX)), signal);
    }
  }

  /**
   * @param {Overlay} overlay
   * @param {Pacer} pacer
   * @param {AbortSignal} signal
   */
  async #open(overlay, pacer, signal) {
    const { qualities, video } = this.#sports.player;
    const giveUp = () => overlay.close(new Error('its video has not arrived in time'));
    const timer = setTimeout(giveUp, OPEN_MS);
    signal.addEventListener('abort', giveUp);
    try {
      if (!this.streams.includes(overlay.stream)) throw new Error(`${overlay.stream} is not an angle of this stream`);
      // What limits the player's own quality limits this one's too.
      const maxHeight = video.videoHeight < qualities[0]?.height ? video.videoHeight : Infinity;
      await overlay.open({
        from: () => pacer.startTime(),
        to: pacer.startTime() + RECORDED_MS,
        maxHeight,
        onEvents: () => {},
      });
      await pacer.start();
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', giveUp);
    }
  }
}
