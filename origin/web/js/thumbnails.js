// Thumbnails for the overview page. They are fetched, since an `<img>` cannot send credentials.
import { fetchSignedIn } from './signin.js';

const REFRESH_MS = 10_000;

/** @type {Map<string, {at: number, url: string | null}>} */
const thumbnails = new Map();

/**
 * The URL of a stream's newest thumbnail, if it has one.
 * @param {string} stream
 */
export function thumbnailOf(stream) {
  return thumbnails.get(stream)?.url ?? null;
}

/**
 * Renews the thumbnails of `visible`, one at a time, and forgets those that are not in `listed`.
 * @param {string[]} listed
 * @param {string[]} visible
 * @param {() => void} changed
 */
export async function refreshThumbnails(listed, visible, changed) {
  for (const [stream, { url }] of thumbnails) {
    if (listed.includes(stream)) continue;
    if (url) URL.revokeObjectURL(url);
    thumbnails.delete(stream);
  }
  for (const stream of visible) {
    const known = thumbnails.get(stream) ?? { at: -Infinity, url: null };
    if (performance.now() - known.at < REFRESH_MS) continue;
    known.at = performance.now();
    thumbnails.set(stream, known);
    // The card does without: the user may not play the stream, or the node cannot decode it.
    const jpeg = await fetchSignedIn(`/api/v1/streams/${stream}/-/thumbnail.jpg`)
      .then((response) => response.blob())
      .catch(() => null);
    if (!jpeg || thumbnails.get(stream) !== known) continue;
    const old = known.url;
    known.url = URL.createObjectURL(jpeg);
    changed();
    if (old) URL.revokeObjectURL(old);
  }
}
