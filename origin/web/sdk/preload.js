// What a player shows of a recording before it plays: its length, its languages and its first frame.
import { Archive } from './archive.js';
import { TrackBuffer, openMediaSource } from './buffer.js';
import { formatOf } from './recorded.js';
import { messageOf } from './request.js';
import { Route } from './route.js';
import { Token } from './token.js';
import { firstOf, nextEvent, pause } from './waiting.js';

/** @import { Servers } from './servers.js' */
/** @import { Selection } from './types.js' */

const POSTER_HEIGHT_MAX = 720;
/** Playlists round their times to this. */
const ROUNDING_SECONDS = 0.001;
/** The frame may follow `seeked`, and not every browser says when. */
const PRESENTATION_MS = 1000;

/**
 * Playing does not depend on it, and reports its own errors.
 * @param {unknown} error
 */
function giveUp(error) {
  console.info('the recording is not preloaded:', messageOf(error));
  return null;
}

/** @param {HTMLVideoElement} video */
function imageOf(video) {
  const scale = Math.min(1, POSTER_HEIGHT_MAX / video.videoHeight);
  const size = { width: video.videoWidth * scale, height: video.videoHeight * scale };
  const canvas = Object.assign(document.createElement('canvas'), size);
  canvas.getContext('2d')?.drawImage(video, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL('image/jpeg');
}

export class Preload {
  #closed = new AbortController();
  /** @type {Promise<string | null> | null} */
  #image = null;
  /**
   * Why it could not be listed.
   * @type {unknown}
   */
  failure = null;

  /**
   * @param {Selection} selection
   * @param {Servers} servers
   * @param {Token} token
   */
  constructor(selection, servers, token) {
    /** With its first track listed; null if that has failed. */
    this.archive = this.#list(selection, servers, token).catch((error) => {
      this.failure = error;
      return giveUp(error);
    });
  }

  /** The first frame as a `data:` address; null without video, and if it is encrypted or cannot be loaded. */
  image() {
    this.#image ??= this.#decode().catch(giveUp);
    return this.#image;
  }

  close() {
    this.#closed.abort();
  }

  /**
   * @param {Selection} selection
   * @param {Servers} servers
   * @param {Token} token
   */
  async #list({ path, query }, servers, token) {
    const { signal } = this.#closed;
    const fixed = new Token(await token.once());
    signal.throwIfAborted();
    // With `preload`, the node takes none of a token's `max_sessions`.
    const archive = new Archive({ path, query: { ...query, preload: '1' } }, new Route(servers), fixed);
    signal.addEventListener('abort', () => archive.close());
    await archive.load();
    await archive.listing(archive.tracks[0]);
    return archive;
  }

  async #decode() {
    const archive = await this.archive;
    const track = archive?.tracks.find(({ height }) => height > 0);
    if (!archive?.range || !track) return null;
    const { start } = archive.range;
    const { segments } = await archive.listing(track);
    const segment = segments.find(({ isGap, wall, durationMs }) => !isGap && wall + durationMs > start);
    if (!segment) return null;
    const video = document.createElement('video');
    const done = new AbortController();
    const signal = firstOf([this.#closed.signal, done.signal]);
    try {
      const [init, media] = await Promise.all(
        [segment.init, segment.uri].map((uri) => archive.file(track, uri, signal)),
      );
      const outcome = nextEvent(video, ['seeked', 'encrypted', 'waitingforkey', 'error'], signal);
      const hasMetadata = nextEvent(video, ['loadedmetadata', 'error'], signal);
      const { source, opened } = openMediaSource(video, signal);
      await opened;
      const format = formatOf(track, init);
      const buffer = new TrackBuffer(source, format);
      await buffer.configure(format, init, signal);
      await hasMetadata;
      // Sought before there is media, so that the only frame that the video ever has is the wanted one.
      source.duration = segment.durationMs / 1000;
      video.currentTime = Math.max(0, start - segment.wall) / 1000 + ROUNDING_SECONDS;
      const isPresented = new Promise((resolve) => video.requestVideoFrameCallback?.(resolve));
      await buffer.append(media, signal, -buffer.read(media).decodedAt);
      source.endOfStream();
      if (video.currentTime < video.buffered.start(0)) video.currentTime = video.buffered.start(0);
      if ((await outcome) !== 'seeked') return null;
      await Promise.race([isPresented, pause(PRESENTATION_MS, signal)]);
      return imageOf(video);
    } finally {
      done.abort();
      video.removeAttribute('src');
      video.load();
    }
  }
}
