// A trial: watches one player for a few seconds, and judges it by the frames that it decodes.
import { pause } from '../sdk/waiting.js';

/** @import { Failure, PlaybackResult, TrialPlayer } from './check-types.js' */

const SAMPLE_MS = 100;
const WATCH_MS = 4000;

export class Trial {
  #shownFrames = 0;
  #frames = 0;
  #frameAt = 0;
  #callback = 0;
  #player;
  #video;
  #signal;

  /**
   * @param {TrialPlayer} player one that has just been started
   * @param {HTMLVideoElement} video
   * @param {AbortSignal} signal
   */
  constructor(player, video, signal) {
    this.#player = player;
    this.#video = video;
    this.#signal = signal;
  }

  /**
   * Stops the player at the end, which releases its session.
   * @param {number} timeoutMs for the start
   * @param {() => Promise<boolean>} hasVideo asks the node, which knows once it serves the stream
   * @returns {Promise<PlaybackResult>}
   */
  async run(timeoutMs, hasVideo) {
    this.#countShownFrames();
    try {
      const start = await this.#awaitStart(timeoutMs, hasVideo);
      const watched = start.failure ? {} : await this.#watch(Boolean(start.isAudioOnly));
      return { ...this.#player.stats, notices: this.#player.notices, ...start, ...watched };
    } finally {
      this.#video.cancelVideoFrameCallback?.(this.#callback);
      this.#player.stop();
    }
  }

  #countShownFrames() {
    this.#callback = this.#video.requestVideoFrameCallback?.(() => {
      this.#shownFrames += 1;
      this.#countShownFrames();
    });
  }

  /** Takes the larger of two counters, since browsers lack one or the other. */
  async #sample() {
    await pause(SAMPLE_MS, this.#signal);
    const frames = Math.max(this.#shownFrames, this.#player.stats.frames ?? 0);
    if (frames !== this.#frames) this.#frameAt = performance.now();
    this.#frames = frames;
  }

  /** @param {number} deadline */
  #continuesUntil(deadline) {
    return performance.now() < deadline && !this.#player.failure && !this.#signal.aborted;
  }

  /**
   * @param {number} timeoutMs
   * @param {() => Promise<boolean>} hasVideo
   * @returns {Promise<PlaybackResult>}
   */
  async #awaitStart(timeoutMs, hasVideo) {
    const player = this.#player;
    const startedAt = performance.now();
    let expectsFrames = false;
    while (this.#continuesUntil(startedAt + timeoutMs)) {
      await this.#sample();
      if (!player.isPlaying) continue;
      const startupMs = performance.now() - startedAt;
      if (this.#frames > 0) return { startupMs };
      expectsFrames ||= await hasVideo();
      if (!expectsFrames) return { startupMs, isAudioOnly: true };
    }
    /** @type {Failure} */
    const noFrames = { code: 'no-frames', reason: 'the player runs, but decodes no video' };
    return { failure: player.failure ?? (player.isPlaying ? noFrames : player.delay) };
  }

  /**
   * @param {boolean} isAudioOnly
   * @returns {Promise<PlaybackResult>}
   */
  async #watch(isAudioOnly) {
    const startedAt = performance.now();
    const firstFrames = this.#frames;
    const firstTime = this.#video.currentTime;
    let freezeMs = 0;
    while (this.#continuesUntil(startedAt + WATCH_MS)) {
      await this.#sample();
      freezeMs = Math.max(freezeMs, performance.now() - this.#frameAt);
    }
    if (this.#player.failure) return { failure: this.#player.failure };

    const frames = this.#frames - firstFrames;
    const hasAdvanced = isAudioOnly ? this.#video.currentTime > firstTime : frames !== 0;
    if (!hasAdvanced) return { failure: this.#standstill() };
    if (isAudioOnly) return {};
    const seconds = (performance.now() - startedAt) / 1000;
    return { frames: this.#frames, fps: Math.max(frames, 0) / seconds, freezeMs };
  }

  /** Why a player that has started does not go on. */
  #standstill() {
    const { delay } = this.#player;
    return delay.code === 'no-start' ? { code: 'frozen', reason: 'playback stands still after its start' } : delay;
  }
}
