// Streams' thumbnails. They are fetched, since an `<img>` cannot send credentials.
import { DENIED, hasStatus, messageOf } from '../../sdk/request.js';
import { call } from './api.js';
import { h } from './dom.js';

/** @type {Map<string, {at: number, url?: string, problem?: string}>} */
const thumbnails = new Map();
/** A stream that has just begun has no keyframe yet. */
const RETRY_MS = 5000;
let isLoading = false;

/**
 * @param {string} stream
 * @param {boolean} hasVideo
 */
export function thumbnail(stream, hasVideo) {
  if (!hasVideo) return h('div', { class: 'thumbnail blank' });
  const { url, problem } = thumbnails.get(stream) ?? {};
  return h('div', { class: 'thumbnail', 'data-stream': stream, title: problem }, h('img', { alt: '', src: url }));
}

/**
 * @param {string} stream
 * @param {HTMLElement} frame
 */
async function load(stream, frame) {
  const old = thumbnails.get(stream)?.url;
  try {
    const response = await call(`streams/${stream}/-/thumbnail.jpg`);
    const url = URL.createObjectURL(await response.blob());
    thumbnails.set(stream, { at: performance.now(), url });
    frame.querySelector('img')?.setAttribute('src', url);
    if (old) URL.revokeObjectURL(old);
  } catch (error) {
    // A refusal is not tried again: the node counts each.
    const at = hasStatus(error, ...DENIED) ? Infinity : performance.now();
    thumbnails.set(stream, { at, url: old, problem: `No thumbnail: ${messageOf(error)}` });
  }
}

/**
 * Renews those on screen, one at a time, and forgets those that the page no longer has.
 * @param {number} maxAgeMs
 */
export async function refreshThumbnails(maxAgeMs) {
  if (isLoading) return;
  isLoading = true;
  /** @type {NodeListOf<HTMLElement>} */
  const found = document.querySelectorAll('.thumbnail[data-stream]');
  const frames = new Map([...found].map((frame) => [frame.dataset.stream ?? '', frame]));
  for (const [stream, { url }] of thumbnails) {
    if (frames.has(stream)) continue;
    if (url) URL.revokeObjectURL(url);
    thumbnails.delete(stream);
  }
  for (const [stream, frame] of frames) {
    const { top, bottom } = frame.getBoundingClientRect();
    const known = thumbnails.get(stream);
    const isDue = !known || performance.now() - known.at > (known.url ? maxAgeMs : RETRY_MS);
    if (isDue && bottom > 0 && top < window.innerHeight) await load(stream, frame);
  }
  isLoading = false;
}
