// Loads a stream's video from a capture time in its live playlist on. All viewers request the same parts.
import { mediaSourceClass, mimeTypeOf, openMediaSource, rangesOf } from './buffer.js';
import { parseMultivariant, segmentAt } from './playlist.js';
import { bestWithin } from './source.js';
import { nextEvent } from './waiting.js';

/** @import { Playlist, Rendition } from './playlist.js' */
/** @import { Track } from './track.js' */
/** @import { EngineContext, Kit } from './types.js' */

/** The buffer drops what is far behind its end, which a slow replay may still need. */
const AHEAD_SECONDS_MAX = 10;

export class LiveWindow {
  #kit;
  #context;
  #downloads;
  #from;
  /** @type {{rendition: Rendition, playlist: Playlist, roundTripMs: number} | null} */
  #first = null;
  /** @type {Track | null} */
  #track = null;
  #isPlaced = false;

  /**
   * @param {Kit} kit
   * @param {EngineContext} context
   * @param {() => number} from the capture time to start at
   */
  constructor(kit, context, from) {
    this.#kit = kit;
    this.#context = context;
    this.#from = from;
    this.#downloads = new kit.Downloads(context, new kit.Adaptation(), 'replay.m3u8');
  }

  /**
   * Loads the playlists, and returns the capture time of the keyframe at which it would start.
   * @param {AbortSignal} signal
   */
  async list(signal) {
    const { text } = await this.#downloads.multivariant(null, signal);
    const playable = parseMultivariant(text).video.filter((one) => mediaSourceClass().isTypeSupported(mimeTypeOf(one)));
    if (playable.length === 0) throw new Error('this browser cannot play its video');
    let start = Infinity;
    // A transcoded rendition has no past before its first viewer.
    for (const rendition of new Set([bestWithin(playable, this.#context.maxHeight()) ?? playable[0], playable[0]])) {
      const playlist = await this.#downloads.playlist(rendition, null, signal);
      this.#first = {
        rendition,
        playlist,
        roundTripMs: Math.min(this.#context.status.roundTripMs, playlist.partMs * 2),
      };
      const segment = playlist.next ? segmentAt(playlist, this.#from()) : undefined;
      start = segment?.wall || Infinity;
      if (start <= this.#from()) break;
    }
    return start;
  }

  /**
   * Loads until the stream ends or fails, and throws which.
   * @param {AbortSignal} signal
   */
  async play(signal) {
    const { video, onEvents } = this.#context;
    const { Licences, Track, TrackBuffer } = this.#kit;
    const first = this.#first;
    if (!first) throw new Error('it has no playlist');
    const { source, opened } = openMediaSource(video, signal);
    await opened;
    signal.throwIfAborted();
    source.duration = Infinity;
    const isFull = () =>
      this.#isPlaced &&
      rangesOf(video).some(({ start, end }) => end - Math.max(start, video.currentTime) > AHEAD_SECONDS_MAX);
    class PacedBuffer extends TrackBuffer {
      /** @override @param {Uint8Array<ArrayBuffer>} bytes */
      async append(bytes) {
        while (isFull() && !signal.aborted) await nextEvent(video, ['timeupdate'], signal);
        await super.append(bytes, signal);
      }
    }
    const place = () => this.#place();
    const owner = {
      downloads: this.#downloads,
      startTime: this.#from,
      onEvents,
      onMedia: place,
      onJump: place,
      onPlaylist: place,
    };
    const track = new Track(first, new PacedBuffer(source, first.rendition), owner, signal);
    this.#track = track;
    this.#downloads.followToken(signal);
    await new Promise((_, reject) => {
      new Licences(this.#context, reject).follow(signal, first.playlist.segments[0]?.skd);
      video.addEventListener('error', () => reject(new Error(video.error?.message)), { signal });
      video.addEventListener('waiting', place, { signal });
      track.run().catch(reject);
    });
  }

  /** Puts the playhead at the start, and later over holes. */
  #place() {
    const { video, resume } = this.#context;
    const ranges = rangesOf(video);
    if (this.#isPlaced) {
      const next = ranges.find(({ end }) => end > video.currentTime + 0.3);
      if (next && next.start > video.currentTime && video.readyState < video.HAVE_FUTURE_DATA)
        video.currentTime = next.start;
      return;
    }
    const time = this.#track?.timeline.timeOf(this.#from()) ?? Infinity;
    const range = ranges.find(({ end }) => end > time);
    if (!range) return;
    this.#isPlaced = true;
    video.currentTime = Math.max(range.start, time);
    resume();
  }

  /** @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame) {
    return this.#isPlaced ? this.#track?.timeline.wallOf(frame?.mediaTime ?? this.#context.video.currentTime) : null;
  }
}
