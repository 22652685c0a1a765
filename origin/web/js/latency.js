// Glass-to-glass latency, sampled on each frame from the burnt-in clock (`clockcode.js`).
import { nodeTime } from './clock.js';
import { age, read, rowsToRead } from './clockcode.js';

const WINDOW = 300;
/** After this many frames without a code, only one frame in `IDLE_EVERY` is read. */
const MISSES_MAX = 60;
const IDLE_EVERY = 30;
/** A larger latency means that the clocks disagree. */
const PLAUSIBLE_MS = 120_000;

/**
 * @param {number[]} values
 * @param {number} fraction from 0 to 1
 */
export function percentile(values, fraction) {
  if (values.length === 0) return null;
  const sorted = values.slice().sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))];
}

/** Reads the burnt-in clock from the frames that a video element presents. */
export class BurntInClock {
  #video;
  #buffer = new Uint8Array(0);
  #misses = 0;
  #reading = false;
  /**
   * The latest latencies in milliseconds.
   * @type {number[]}
   */
  samples = [];
  /**
   * With `?log`, for tests: every sample as time and latency.
   * @type {[number, number][] | null}
   */
  log = new URLSearchParams(window.location.search).has('log') ? [] : null;

  /**
   * @param {HTMLVideoElement} video
   * @param {(presentationTime: number, presentedFrames?: number) => void} onFrame called for each presented frame
   */
  constructor(video, onFrame = () => {}) {
    this.#video = video;
    if (!video.requestVideoFrameCallback) {
      // Older Firefox: only playback progress can be observed.
      video.addEventListener('timeupdate', () => onFrame(performance.now()));
      return;
    }
    /** @type {VideoFrameRequestCallback} */
    const onPresented = (_, metadata) => {
      video.requestVideoFrameCallback(onPresented);
      onFrame(metadata.presentationTime, metadata.presentedFrames);
      const idle = this.#misses > MISSES_MAX && metadata.presentedFrames % IDLE_EVERY !== 0;
      if (!idle && !this.#reading) this.#read(nodeTime());
    };
    video.requestVideoFrameCallback(onPresented);
  }

  clear() {
    this.samples = [];
    this.#misses = 0;
  }

  /** Whether the video carries a readable clock. */
  get visible() {
    return this.samples.length > 0 && this.#misses < MISSES_MAX;
  }

  get latest() {
    return this.visible ? percentile(this.samples.slice(-10), 0.5) : null;
  }

  /** @param {number} now */
  async #read(now) {
    if (!('VideoFrame' in window)) return;
    this.#reading = true;
    let value = null;
    let frame = null;
    try {
      frame = new VideoFrame(this.#video);
      value = await this.#decode(frame);
    } catch {
      // There is no frame yet, or it is not readable.
    } finally {
      frame?.close();
      this.#reading = false;
    }
    const latency = value === null ? null : age(value, now);
    if (latency === null || Math.abs(latency) > PLAUSIBLE_MS) {
      this.#misses += 1;
      return;
    }
    this.#misses = 0;
    this.samples.push(latency);
    if (this.samples.length > WINDOW) this.samples.shift();
    this.log?.push([now, latency]);
  }

  /** @param {VideoFrame} frame */
  async #decode(frame) {
    if (!frame.visibleRect) return null;
    const { x, y, width, height } = frame.visibleRect;
    const { first, count } = rowsToRead(height);
    const rect = { x, y: y + first, width: width & ~1, height: count };
    const planar = frame.format !== null && /^(I4|NV12)/.test(frame.format);
    /** @type {VideoFrameCopyToOptions} */
    const options = planar ? { rect } : { rect, format: 'RGBA' };
    const size = frame.allocationSize(options);
    if (this.#buffer.length < size) this.#buffer = new Uint8Array(size);
    const [plane] = await frame.copyTo(this.#buffer, options);
    return read(this.#buffer.subarray(plane.offset), rect.width, count, plane.stride, planar ? 1 : 4);
  }
}
