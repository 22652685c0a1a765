// One track's source buffer.
import { readInit, readPart } from './fmp4.js';
import { nextEvent } from './waiting.js';

/** @import { Rendition } from './playlist.js' */

/** Media older than this is removed: more than any target latency and keyframe interval together. */
const KEPT_SECONDS = 45;
const EVICTION_STEP_SECONDS = 10;

/** @typedef {Pick<Rendition, 'codec' | 'height'>} Format */

/** iPhones have only the managed one. */
export const mediaSourceClass = () => globalThis.MediaSource ?? globalThis.ManagedMediaSource;

/**
 * Gives `video` a new media source.
 * @param {HTMLVideoElement} video
 * @param {AbortSignal} signal
 */
export function openMediaSource(video, signal) {
  const source = new (mediaSourceClass())();
  const url = URL.createObjectURL(source);
  // A managed media source opens only without AirPlay.
  if (!globalThis.MediaSource) video.disableRemotePlayback = true;
  video.src = url;
  // The source stays closed if the page's policy forbids its address.
  const settled = Promise.race([nextEvent(source, ['sourceopen'], signal), nextEvent(video, ['error'], signal)]);
  return { source, opened: settled.finally(() => URL.revokeObjectURL(url)) };
}

/** @param {HTMLVideoElement} video */
export function rangesOf({ buffered }) {
  return Array.from({ length: buffered.length }, (_, at) => ({ start: buffered.start(at), end: buffered.end(at) }));
}

/** @param {Format} format */
export const mimeTypeOf = ({ codec, height }) => `${height > 0 ? 'video' : 'audio'}/mp4; codecs="${codec}"`;

/** The stream has changed in a way that needs a new media source. */
export class StreamChanged extends Error {}

export class TrackBuffer {
  #buffer;
  #mimeType;
  #timescale = 1;
  /** @type {Uint8Array | null} */
  #init = null;

  /**
   * @param {MediaSource} source
   * @param {Format} rendition
   */
  constructor(source, rendition) {
    this.#mimeType = mimeTypeOf(rendition);
    this.#buffer = source.addSourceBuffer(this.#mimeType);
  }

  /**
   * Prepares for the media of an init section.
   * @param {Format} rendition
   * @param {Uint8Array<ArrayBuffer>} init
   * @param {AbortSignal} signal
   */
  async configure(rendition, init, signal) {
    if (init === this.#init) return;
    const { timescale, format } = readInit(init);
    if (!rendition.codec.toLowerCase().startsWith(format)) throw new StreamChanged();
    if (mimeTypeOf(rendition) !== this.#mimeType) {
      this.#mimeType = mimeTypeOf(rendition);
      this.#buffer.changeType(this.#mimeType);
    }
    this.#init = init;
    this.#timescale = timescale;
    this.#buffer.appendBuffer(init);
    await this.#updated(signal);
  }

  /** @param {Uint8Array} bytes a part or a segment */
  read(bytes) {
    return readPart(bytes, this.#timescale);
  }

  /**
   * @param {Uint8Array<ArrayBuffer>} bytes
   * @param {AbortSignal} signal
   * @param {number} offset seconds to add to its times
   */
  async append(bytes, signal, offset = 0) {
    if (offset !== this.#buffer.timestampOffset) this.#buffer.timestampOffset = offset;
    this.#buffer.appendBuffer(bytes);
    await this.#updated(signal);
    const { buffered } = this.#buffer;
    if (buffered.length === 0) return;
    const keptFrom = buffered.end(buffered.length - 1) - KEPT_SECONDS;
    if (keptFrom - buffered.start(0) < EVICTION_STEP_SECONDS) return;
    this.#buffer.remove(0, keptFrom);
    await this.#updated(signal);
  }

  /** @param {AbortSignal} signal */
  async #updated(signal) {
    const event = await nextEvent(this.#buffer, ['updateend', 'error'], signal);
    signal.throwIfAborted();
    if (event === 'error') throw new Error('the browser has refused the media');
  }
}
