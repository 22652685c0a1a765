// A silent second video over the player's own: a replay or another angle, from the live window or the recording.
import { mediaSourceClass } from './buffer.js';
import { Hold, cover, fit } from './hold.js';
import { LiveWindow } from './live-window.js';
import { nextEvent } from './waiting.js';

/** @import { Sports } from './sports.js' */
/** @import { Engine, EngineContext } from './types.js' */

/** Clips begin and end at multiples of this, so that viewers share their playlists. */
const CLIP_STEP_MS = 10_000;

export class Overlay {
  video;
  /**
   * Why nothing more is loaded. What is buffered still plays.
   * @type {unknown}
   */
  failure = null;
  #closed = new AbortController();
  signal = this.#closed.signal;
  /** @type {Pick<Engine, 'play' | 'captureTime'> | null} */
  #engine = null;
  #isClosed = false;
  #sports;

  /**
   * @param {Sports} sports
   * @param {string} stream
   * @param {'angle' | 'replay'} part its name for a page's style
   */
  constructor(sports, stream, part) {
    this.#sports = sports;
    this.stream = stream;
    const below = sports.player.video;
    const video = Object.assign(sports.shared.spares.take(), { muted: true, playsInline: true });
    this.video = video;
    cover(below, video);
    video.setAttribute('part', part);
    video.setAttribute('aria-hidden', 'true');
    video.style.opacity = '0';
    const observer = new ResizeObserver(() => fit(below, video));
    observer.observe(below);
    this.signal.addEventListener('abort', () => observer.disconnect());
  }

  /** The capture time of a presented frame, or else of the playhead. @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame = null) {
    return this.#engine?.captureTime(frame) ?? NaN;
  }

  /**
   * Resolves when it is paused at the first frame that there is between two capture times.
   * @param {{from: () => number, to: number, maxHeight: number, onEvents: EngineContext['onEvents']}} wanted
   */
  async open({ from, to, maxHeight, onEvents }) {
    const { kit, player, shared } = this.#sports;
    const { video, stream, signal } = this;
    if (!player.route || !mediaSourceClass()) throw new Error('this browser lacks Media Source Extensions');
    const placed = new AbortController();
    /** @type {EngineContext} */
    const context = {
      ...shared,
      video,
      stream,
      onEvents,
      options: { ...shared.options, cmcd: false },
      route: player.route,
      hold: new Hold(video),
      isWaiting: false,
      hasFallback: false,
      // With an audio track, Safari freezes at each change of the rate.
      isSilent: true,
      resume: () => placed.abort(),
      maxHeight: () => maxHeight,
      cmcd: () => '',
    };
    const live = new LiveWindow(kit, context, from);
    const [listed] = await Promise.allSettled([player.recorded ? Infinity : live.list(signal)]);
    const start = listed.status === 'fulfilled' ? listed.value : Infinity;
    const orWindow = (/** @type {unknown} */ error) => {
      if (start < to) return live;
      throw listed.status === 'rejected' ? listed.reason : error;
    };
    this.#engine = start <= from() ? live : await this.#recording(context, from, to).catch(orWindow);
    this.#engine.play(signal).catch((error) => {
      this.failure = error;
      placed.abort();
    });
    if (!placed.signal.aborted) await nextEvent(placed.signal, ['abort'], signal);
    await this.settle();
  }

  /**
   * @param {EngineContext} context
   * @param {() => number} from
   * @param {number} to
   */
  async #recording(context, from, to) {
    this.signal.throwIfAborted();
    const { Archive, RecordedEngine } = this.#sports.kit;
    const first = new Date(Math.floor(from() / CLIP_STEP_MS) * CLIP_STEP_MS).toISOString();
    const last = new Date(Math.ceil(to / CLIP_STEP_MS) * CLIP_STEP_MS).toISOString();
    const selection = { path: `/vod/${this.stream}/clip.m3u8`, query: { from: first, to: last, replay: '1' } };
    const archive = new Archive(selection, context.route, context.token);
    this.signal.addEventListener('abort', () => archive.close());
    await archive.load();
    await archive.listing(archive.tracks[0]);
    if (!archive.range || archive.range.start >= to || archive.range.end <= from())
      throw new Error('that time is not recorded');
    return new RecordedEngine(context, archive, from(), Infinity);
  }

  /** Waits for the end of a seek. */
  async settle() {
    const { video, signal } = this;
    while (!this.failure && !signal.aborted && (video.seeking || video.readyState < video.HAVE_CURRENT_DATA))
      await nextEvent(video, ['seeked', 'loadeddata'], AbortSignal.timeout(100));
    signal.throwIfAborted();
    if (this.failure) throw this.failure;
  }

  /**
   * Calls `listener` with each frame's capture time, and the `performance.now()` at which it is shown.
   * @param {(captured: number, shownAt: number) => void} listener
   */
  onFrames(listener) {
    this.video.requestVideoFrameCallback?.((_, frame) => {
      if (this.signal.aborted) return;
      this.onFrames(listener);
      const captured = this.captureTime(frame);
      if (captured) listener(captured, frame.expectedDisplayTime);
    });
  }

  reveal() {
    this.video.style.opacity = '';
  }

  /** Stops loading, and keeps its frame on screen. */
  freeze() {
    this.#closed.abort();
    if (!this.#isClosed) this.video.pause();
  }

  /** @param {Error} [reason] */
  close(reason) {
    // Its element may be another overlay's by now.
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#closed.abort(reason);
    this.#sports.shared.spares.giveBack(this.video);
  }
}
