// The playlists of a recording, a clip or a live stream's past. They are loaded once, and then only what is new.
import { PlayerError } from './errors.js';
import { Pass } from './pass.js';
import { parsePlaylist, parseRecorded } from './playlist.js';
import { hasStatus, messageOf, readBody } from './request.js';
import { firstOf } from './waiting.js';

/** @import { Listing, RecordedTrack, Segment } from './playlist.js' */
/** @import { Route } from './route.js' */
/** @import { Token } from './token.js' */
/** @import { Selection } from './types.js' */

/** A storage may be slow, and the node waits 15 s for its turn to read. */
const ARCHIVE_TIMEOUT_MS = 30_000;
const FAR_MS = 24 * 3600_000;

/** @param {number} time */
const stamp = (time) => new Date(time).toISOString();

/**
 * A stream's recordings from `from` on.
 * @param {string} stream
 * @param {number} from
 * @param {number} now
 * @returns {Selection}
 */
export const pastOf = (stream, from, now) => ({
  path: `/vod/${stream}/clip.m3u8`,
  query: { from: stamp(from), to: stamp(now + FAR_MS) },
});

export class Archive {
  /**
   * The video, if there is one, and the audio tracks. Empty until `load` has resolved.
   * @type {RecordedTrack[]}
   */
  tracks = [];
  #selection;
  #route;
  #token;
  #pass = new Pass();
  #closed = new AbortController();
  /** @type {Map<RecordedTrack, Listing>} */
  #listings = new Map();
  /**
   * Requests in flight, which outlast the attempt that began them: a viewer may seek several times a second.
   * @type {Map<RecordedTrack | null, Promise<void>>}
   */
  #loading = new Map();

  /**
   * @param {Selection} selection
   * @param {Route} route
   * @param {Token} token
   */
  constructor(selection, route, token) {
    this.#selection = selection;
    this.#route = route;
    this.#token = token;
    this.#pass.follow(token, () => this.#firstPlaylist(), this.#closed.signal);
  }

  close() {
    this.#closed.abort();
  }

  /** The capture times that it covers; null until the first track is listed. */
  get range() {
    const { segments = [] } = this.#listings.get(this.tracks[0]) ?? {};
    const first = segments.at(0);
    const last = segments.at(-1);
    if (!first || !last) return null;
    // A clip's first segment begins at a keyframe before it. A query has turned a zone's plus into a space.
    const from = Date.parse(this.#selection.query.from?.replace(' ', '+')) || 0;
    return { start: Math.max(first.wall, from), end: last.wall + last.durationMs };
  }

  /** Whether nothing more is being recorded, and `range` is final. */
  get isComplete() {
    return this.#listings.get(this.tracks[0])?.isComplete ?? false;
  }

  /** Lists the rest, after the recording has ended. */
  async catchUp() {
    const open = [...this.#listings].filter(([, { isComplete }]) => !isComplete);
    // The first track's end stops the loading of all, so it comes last.
    open.sort(([a], [b]) => this.tracks.indexOf(b) - this.tracks.indexOf(a));
    for (const [track] of open) await this.extend(track);
  }

  /** Expects more, since another recording has begun. */
  reopen() {
    for (const listing of this.#listings.values()) listing.isComplete = false;
  }

  async load() {
    if (this.tracks.length > 0) return;
    await this.#once(null, async () => {
      const text = await this.#firstPlaylist().catch((error) => {
        throw hasStatus(error, 400, 404, 422, 500) ? new PlayerError('no-recording', messageOf(error)) : error;
      });
      if (!text.startsWith('#EXTM3U')) throw new PlayerError('bad-address', 'the answer is not a playlist');
      this.tracks = parseRecorded(text, this.#selection.path);
    });
  }

  /** @param {RecordedTrack} track */
  async listing(track) {
    if (!this.#listings.has(track)) await this.extend(track);
    return /** @type {Listing} */ (this.#listings.get(track));
  }

  /**
   * Lists what has been recorded since.
   * @param {RecordedTrack} track
   */
  extend(track) {
    return this.#once(track, async () => {
      const listing = this.#listings.get(track);
      const last = listing?.segments.at(-1);
      if (!listing || !last) {
        this.#listings.set(track, await this.#list(track.path));
        return;
      }
      const [path, search] = track.path.split('?');
      const whole = new URLSearchParams(search);
      const from = last.wall + last.durationMs / 2;
      const to = whole.get('to') ?? stamp(last.wall + FAR_MS);
      const tail = await this.#list(`${path}?${new URLSearchParams({ from: stamp(from), to })}`);
      const fresh = tail.segments.filter(({ wall }) => wall > from);
      const own = fresh.filter(({ uri, isGap }) => isGap || uri.startsWith(whole.get('recording') ?? ''));
      for (const segment of own) listing.segments.push(segment);
      // Another recording has begun.
      listing.isComplete = tail.isComplete || own.length < fresh.length;
    });
  }

  /**
   * A segment or an init section.
   * @param {RecordedTrack} track
   * @param {Segment['uri']} uri
   * @param {AbortSignal} signal
   */
  file({ path }, uri, signal) {
    const folder = path.slice(0, path.lastIndexOf('/', path.indexOf('?')) + 1);
    return this.#get(folder + uri, signal);
  }

  /**
   * @param {RecordedTrack | null} key
   * @param {() => Promise<void>} load
   */
  #once(key, load) {
    const loading = this.#loading.get(key) ?? load().finally(() => this.#loading.delete(key));
    this.#loading.set(key, loading);
    return loading;
  }

  #firstPlaylist() {
    const { path, query } = this.#selection;
    const token = this.#token.value;
    return this.#text(`${path}?${new URLSearchParams({ ...query, ...(token && { token }) })}`);
  }

  /** @param {string} path */
  async #list(path) {
    const text = await this.#text(path);
    return { segments: parsePlaylist(text).segments, isComplete: text.includes('#EXT-X-ENDLIST') };
  }

  /** @param {string} path */
  async #text(path) {
    return new TextDecoder().decode(await this.#get(path, this.#closed.signal));
  }

  /**
   * @param {string} path
   * @param {AbortSignal} signal
   */
  async #get(path, signal) {
    const until = firstOf([signal, AbortSignal.timeout(ARCHIVE_TIMEOUT_MS)]);
    return readBody(await this.#pass.send(path, (current) => this.#route.request(current, { signal: until })));
  }
}
