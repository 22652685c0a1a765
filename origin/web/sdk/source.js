// Reads a player's address and settings.
import { PlayerError } from './errors.js';
import { validName } from './request.js';
import { baseOf } from './servers.js';

/** A recording's or a clip's playlist or MP4 file, directly or below a pass: the prefix, the path and the stream. */
const RECORDED = /^(.*?)(\/vod\/(.+?)(?:\/-(?:\/~[^/]+)?\/(?:index|clip)|\/[^/]+\/index|\/clip))\.(?:m3u8|mp4)$/;
/** A live stream's playlist: the prefix and the stream. */
const LIVE_PLAYLIST = /^(.*?)\/hls\/(.+)\/index\.m3u8$/;
const UNITS_MS = { ms: 1, s: 1000, m: 60_000, h: 3600_000, d: 24 * 3600_000 };

/**
 * The node and the stream in `https://HOST/STREAM`, or in a playlist's address, which may have a path prefix. That of a
 * recording or a clip also gives a `selection`.
 * @param {string} src
 * @param {string} page
 */
export function parseSource(src, page = window.location.href) {
  let url;
  try {
    url = new URL(src, page);
  } catch {
    throw new PlayerError('bad-address', `“${src}” is not a URL`);
  }
  const [, vodPrefix, path, vodStream] = RECORDED.exec(url.pathname) ?? [];
  const [, hlsPrefix, hlsStream] = LIVE_PLAYLIST.exec(url.pathname) ?? [];
  const prefix = hlsPrefix ?? vodPrefix ?? '';
  const stream = hlsStream ?? vodStream ?? url.pathname.slice(1).replace(/\/$/, '');
  if (!src || !url.protocol.startsWith('http') || !validName(stream)) {
    throw new PlayerError('bad-address', `expected https://HOST/STREAM, not “${src}”`);
  }
  const base = baseOf(url.origin + prefix, page);
  if (!base) throw new PlayerError('insecure-source', `turn on HTTPS at ${url.host}`);
  const { token, jwt, dvr, ...query } = Object.fromEntries(url.searchParams);
  return {
    base,
    stream,
    token: token ?? jwt ?? null,
    ...(path ? { selection: { path: `${path}.m3u8`, query } } : {}),
    ...(dvr ? { dvrMs: parseDuration(dvr) } : {}),
  };
}

/**
 * The milliseconds in `500ms`, `1.5s`, `2h` or `500`; null for anything else.
 * @param {string | null} text
 */
export function parseDuration(text) {
  const [, number, unit = 'ms'] = /^\s*(\d*\.?\d+)\s*(ms|[smhd])?\s*$/.exec(text ?? '') ?? [];
  return number ? Math.round(Number(number) * UNITS_MS[/** @type {'ms'} */ (unit)]) : null;
}

/**
 * The best of `qualities` that is at most `maxHeight` high, or else the smallest.
 * @template {{height: number}} T
 * @param {T[]} qualities largest first
 * @param {number} maxHeight
 */
export function bestWithin(qualities, maxHeight) {
  return qualities.find(({ height }) => height <= maxHeight) ?? qualities.at(-1);
}

/** `crypto.randomUUID` needs a secure context. */
export function randomId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}
