// Reads a player's address and settings.
import { PlayerError } from './errors.js';
import { validName } from './request.js';
import { baseOf } from './servers.js';

/** A recording's or a clip's playlist or MP4 file, directly or below a pass: the prefix, the path and the stream. */
const RECORDED = /^(.*?)(\/vod\/(.+?)(?:\/-(?:\/~[^/]+)?\/(?:index|clip)|\/[^/]+\/index|\/clip))\.(?:m3u8|mp4)$/;
/** A live stream's playlist: the prefix and the stream. */
const LIVE_PLAYLIST = /^(.*?)\/hls\/(.+)\/index\.m3u8$/;
const UNITS_MS = { ms: 1, s: 1000, m: 60_000, h: 3600_000, d: 24 * 3600_000 };

/** A stream below a path prefix. No stream's name has the segment `-`. */
const PREFIXED = /^(.*?)\/-\/(.+?)\/?$/;
/** The base URL of the node that has served this script, if one has. */
const SCRIPT_BASE = /^(https?:.+?)(?:\/assets)?\/sdk\/[^/]+$/.exec(import.meta.url ?? '')?.[1];

/**
 * The path prefix that `url` shares with the node of the script; empty if it is elsewhere.
 * @param {URL} url
 * @param {string | undefined} scriptBase
 */
function sharedPrefix(url, scriptBase) {
  const isBelow = scriptBase && url.href.startsWith(`${scriptBase}/`);
  return isBelow ? scriptBase.slice(url.origin.length) : '';
}

/**
 * Like `parseSource`, for a client's options. With `servers`, the page has named the nodes and their prefixes itself.
 * @param {{src: string, servers?: string[]}} options
 */
export function sourceOf({ src, servers = [] }) {
  return parseSource(src, window.location.href, servers.some(Boolean) ? '' : SCRIPT_BASE);
}

/**
 * The node and the stream in `https://HOST/STREAM`, `https://HOST/PREFIX/-/STREAM` or a playlist's address. That of a
 * recording or a clip also gives a `selection`.
 * @param {string} src
 * @param {string} page
 * @param {string} [scriptBase] a node's base URL, whose path prefix needs no mark in `src`
 */
export function parseSource(src, page = window.location.href, scriptBase = '') {
  let url;
  try {
    url = new URL(src, page);
  } catch {
    throw new PlayerError('bad-address', `“${src}” is not a URL`);
  }
  const shared = sharedPrefix(url, scriptBase);
  const rest = url.pathname.slice(shared.length);
  const [, vodPrefix, path, vodStream] = RECORDED.exec(rest) ?? [];
  const [, hlsPrefix, hlsStream] = LIVE_PLAYLIST.exec(rest) ?? [];
  const [, markedPrefix, markedStream] = PREFIXED.exec(rest) ?? [];
  const prefix = shared + (hlsPrefix ?? vodPrefix ?? markedPrefix ?? '');
  const stream = hlsStream ?? vodStream ?? markedStream ?? rest.slice(1).replace(/\/$/, '');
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
