// Reads a player's address and settings.
import { PlayerError } from './errors.js';
import { validName } from './request.js';
import { baseOf } from './servers.js';

/**
 * The node and the stream in `https://HOST/STREAM`, or in a playlist's address, which may have a path prefix.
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
  const [, prefix = '', stream = url.pathname.slice(1).replace(/\/$/, '')] =
    /^(.*?)\/hls\/(.+)\/index\.m3u8$/.exec(url.pathname) ?? [];
  if (!src || !url.protocol.startsWith('http') || !validName(stream)) {
    throw new PlayerError('bad-address', `expected https://HOST/STREAM, not “${src}”`);
  }
  const base = baseOf(url.origin + prefix, page);
  if (!base) throw new PlayerError('insecure-source', `turn on HTTPS at ${url.host}`);
  return { base, stream, token: url.searchParams.get('token') ?? url.searchParams.get('jwt') };
}

/**
 * The milliseconds in `500ms`, `1.5s` or `500`; null for anything else.
 * @param {string | null} text
 */
export function parseDuration(text) {
  const [, number, unit] = /^\s*(\d*\.?\d+)\s*(ms|s)?\s*$/.exec(text ?? '') ?? [];
  return number ? Math.round(Number(number) * (unit === 's' ? 1000 : 1)) : null;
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
