// The viewer's limit on the video's resolution.

/** @import { PlayerEvents, Quality } from './types.js' */

/**
 * The height in a quality such as `360p`; Infinity for `auto`.
 * @param {string} [quality]
 */
export function maxHeightOf(quality) {
  return Number.parseInt(quality ?? '', 10) || Infinity;
}

/**
 * Why the video is `height` high, and no higher.
 * @param {number} height
 * @param {Quality[]} qualities largest first
 * @param {number} maxHeight
 * @returns {PlayerEvents['quality']['reason']}
 */
export function reasonForHeight(height, qualities, maxHeight) {
  const [best] = qualities;
  if (!best || height >= best.height) return 'highest';
  const bestAllowed = qualities.find((quality) => quality.height <= maxHeight);
  return height >= (bestAllowed?.height ?? 0) ? 'chosen' : 'connection';
}
