// Whether a node answers, and the one probe that looks for it during an outage.
//
// Chromium has six connections to a host. It keeps trying to open one after its request has ended, and does so ever
// more rarely. So while a network drops all packets, requests must wait: six that began together would all miss its
// return. For the same reason, most later probes are a `knock`.
import { knock } from './knock.js';
import { aborted, firstOf, pause } from './waiting.js';

/** The timeout of a probe during an outage. */
export const WATCH_MS = 5000;
/** Longer than it takes for the next such probe to begin. */
const NEXT_WATCH_MS = 20;
/** Of the probes that time out in a row, so many first ones are requests, and then one in so many. */
const REQUESTS = { first: 2, oneIn: 10 };
/**
 * The number of those, by the node's base URL.
 * @type {Map<string, number>}
 */
const silences = new Map();
/**
 * The pending probes by the node's base URL. All of the page's clients share them.
 * @type {Map<string, Promise<boolean>>}
 */
const watches = new Map();

/**
 * @param {string} base
 * @param {AbortSignal} signal
 * @param {RequestCredentials} credentials
 */
export async function answers(base, signal, credentials = 'omit') {
  try {
    await fetch(`${base}/healthz`, { mode: 'no-cors', cache: 'no-store', credentials, signal });
    return true;
  } catch {
    return false;
  }
}

/**
 * @param {string} base
 * @param {AbortSignal} signal
 */
async function probe(base, signal) {
  // Requests with and without credentials have separate connections. This takes those that the media does not need.
  const credentials = new URL(base).origin === window.location.origin ? 'omit' : 'include';
  const silent = silences.get(base) ?? 0;
  const knocks = silent >= REQUESTS.first && silent % REQUESTS.oneIn > 0 && navigator.vendor === 'Google Inc.';
  const timeout = AbortSignal.timeout(WATCH_MS);
  const until = firstOf([signal, timeout]);
  if (knocks) await knock(base, until);
  const isUp = await answers(base, until, credentials);
  silences.set(base, timeout.aborted ? silent + 1 : 0);
  return isUp;
}

/**
 * Like `answers`, for a node that is lost.
 * @param {string} base
 * @param {AbortSignal} signal
 */
export function watch(base, signal) {
  const watching = watches.get(base) ?? probe(base, signal).finally(() => watches.delete(base));
  watches.set(base, watching);
  return watching;
}

/**
 * The pending probe of the node that has `url`, if that is lost.
 * @param {string} url
 */
export const watchOf = (url) => [...watches].find(([base]) => url.startsWith(`${base}/`))?.[1];

/**
 * `fetch`, which waits while the node is lost and silent.
 * @param {string} url
 * @param {RequestInit} options
 */
export async function send(url, options) {
  const { signal } = options;
  for (let watching = watchOf(url); watching && !signal?.aborted; watching = watchOf(url)) {
    if (await Promise.race([watching, ...(signal ? [aborted(signal)] : [])])) break;
    await pause(NEXT_WATCH_MS);
  }
  return fetch(url, options);
}
