// Fetches a stream's playlists and media from the player's node, with failover.
import { Pass } from './pass.js';
import { parsePlaylist } from './playlist.js';
import { readBody } from './request.js';
import { NO_REDIRECT } from './servers.js';
import { firstOf } from './waiting.js';

/** @import { Adaptation } from './adaptation.js' */
/** @import { Position, Rendition } from './playlist.js' */
/** @import { EngineContext } from './types.js' */

/** A connection that a sleep or a proxy has broken may never answer. The node waits three segments at most. */
const DOWNLOAD_TIMEOUT_MIN_MS = 10_000;
const DOWNLOAD_TIMEOUT_SEGMENTS = 4;
/** Before it lists a stream, the node may have to call a camera and wait for two keyframes. */
const LISTING_TIMEOUT_MS = 30_000;

export class Downloads {
  /** Media bytes so far. */
  bytes = 0;
  #context;
  #adaptation;
  #entry;
  #pass = new Pass();
  #timeoutMs = DOWNLOAD_TIMEOUT_MIN_MS;

  /**
   * @param {EngineContext} context
   * @param {Adaptation} adaptation
   * @param {string} entry the multivariant playlist
   */
  constructor(context, adaptation, entry = 'index.m3u8') {
    this.#entry = entry;
    this.#context = context;
    this.#adaptation = adaptation;
  }

  /**
   * Gets a new pass with each fresh token.
   * @param {AbortSignal} signal
   */
  followToken(signal) {
    this.#pass.follow(this.#context.token, async () => (await this.multivariant(null, signal, true)).text, signal);
  }

  /**
   * The multivariant playlist. Below a pass if there is one: a new pass would count towards `max_sessions`.
   * @param {Rendition | null} known
   * @param {AbortSignal} signal
   */
  async multivariant(known, signal, isRenewal = false) {
    const [pass = ''] = /^-\/~[^/]+\//.exec(known?.folder ?? '') ?? [];
    const token = this.#context.token.value;
    const query = known ? {} : { CMCD: this.#context.cmcd({ ot: 'm' }) };
    const access = token && !pass && { token };
    // A player that is under way stays with its node.
    const redirects = known || isRenewal ? NO_REDIRECT : this.#context.route.redirects;
    const placement = redirects && !pass && { redirects };
    const bytes = await this.#get(
      pass + this.#entry,
      { ...query, ...access, ...placement },
      signal,
      LISTING_TIMEOUT_MS,
    );
    return { text: new TextDecoder().decode(bytes), pass };
  }

  /**
   * A media playlist; with `position`, once it lists that part.
   * @param {Rendition} rendition
   * @param {Position | null} position
   * @param {AbortSignal} signal
   */
  async playlist({ folder }, position, signal) {
    /** @type {Record<string, string>} */
    const query = position ? { _HLS_msn: String(position.seq), _HLS_part: String(position.part) } : {};
    const bytes = await this.#get(`${folder}index.m3u8`, query, signal);
    const playlist = parsePlaylist(new TextDecoder().decode(bytes));
    this.#timeoutMs = Math.max(DOWNLOAD_TIMEOUT_MIN_MS, playlist.segmentMs * DOWNLOAD_TIMEOUT_SEGMENTS);
    return playlist;
  }

  /**
   * An init section, a part or a segment.
   * @param {Rendition} rendition
   * @param {string} name
   * @param {AbortSignal} signal
   */
  async media({ folder, height }, name, signal) {
    const { options, cmcd } = this.#context;
    const kind = height > 0 ? 'v' : 'a';
    const objectType = name.startsWith('init') ? 'i' : kind;
    /** @type {Record<string, string>} */
    const query = options.cmcd ? { CMCD: cmcd({ ot: objectType }) } : {};
    const bytes = await this.#get(folder + name, query, signal, this.#timeoutMs, kind === 'v');
    this.bytes += bytes.length;
    return bytes;
  }

  /**
   * @param {string} path
   * @param {Record<string, string | undefined>} query
   * @param {AbortSignal} signal
   * @param {number} timeoutMs
   * @param {boolean} isMeasured
   */
  async #get(path, query, signal, timeoutMs = this.#timeoutMs, isMeasured = false) {
    const { route, stream } = this.#context;
    const search = Object.entries(query)
      .map(([key, value]) => `${key}=${encodeURIComponent(value ?? '')}`)
      .join('&');
    const response = await this.#pass.send(path, (current) =>
      route.request(`/hls/${stream}/${current}${search && `?${search}`}`, {
        signal: firstOf([signal, AbortSignal.timeout(timeoutMs)]),
      }),
    );
    const done = route.trackRequest();
    const { body } = response;
    return readBody(response, isMeasured && body ? () => this.#measured(body) : undefined).finally(done);
  }

  /** @param {ReadableStream<Uint8Array>} body */
  async #measured(body) {
    const reader = body.getReader();
    const chunks = [];
    let size = 0;
    let previousAt = 0;
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      const now = performance.now();
      // The first chunk's transfer began at an unknown time.
      if (chunks.length > 0) this.#adaptation.note(read.value.length, now - previousAt, now);
      this.#context.route.noteActivity();
      chunks.push(read.value);
      size += read.value.length;
      previousAt = now;
    }
    if (chunks.length === 1) this.#adaptation.note(size, 1, previousAt);
    const bytes = new Uint8Array(size);
    let offset = 0;
    for (const chunk of chunks) {
      bytes.set(chunk, offset);
      offset += chunk.length;
    }
    return bytes;
  }
}
