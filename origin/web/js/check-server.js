// Checks that a node answers, and measures the round trip to it.
import { messageOf, withQuery } from '../sdk/request.js';
import { firstOf, pause } from '../sdk/waiting.js';

/** @import { PageStatus } from '../sdk/types.js' */
/** @import { ServerResult, Subject } from './check-types.js' */

const REQUEST_TIMEOUT_MS = 5000;
const ROUND_TRIPS = 5;

/**
 * `signal`, with a deadline. Safari before 16 lacks `AbortSignal.timeout`.
 * @param {AbortSignal} signal
 * @param {number} timeoutMs
 */
export function withTimeout(signal, timeoutMs = REQUEST_TIMEOUT_MS) {
  const timeout = new AbortController();
  pause(timeoutMs).then(() => timeout.abort(new Error(`no answer within ${timeoutMs} ms`)));
  return firstOf([signal, timeout.signal]);
}

/**
 * The median duration of several exchanges.
 * @param {() => Promise<unknown>} exchange
 */
export async function measureRoundTrip(exchange) {
  const durations = [];
  while (durations.length < ROUND_TRIPS) {
    const sentAt = performance.now();
    await exchange();
    durations.push(performance.now() - sentAt);
  }
  durations.sort((a, b) => a - b);
  return durations[Math.floor(ROUND_TRIPS / 2)];
}

/**
 * Null if the node does not tell. The player then reports why.
 * @param {string} url the node's
 * @param {Subject} subject
 * @param {AbortSignal} signal
 * @returns {Promise<PageStatus | null>}
 */
export async function fetchStatus(url, { stream, token }, signal) {
  try {
    const address = withQuery(`${url}/play/${stream}/-/status`, { token, nodes: 'best' });
    const response = await fetch(address, { cache: 'no-store', signal: withTimeout(signal) });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}

/**
 * @param {string} url
 * @param {Subject} subject
 * @param {AbortSignal} signal
 * @returns {Promise<ServerResult>}
 */
async function measureNode(url, subject, signal) {
  const probe = () => fetch(`${url}/healthz`, { mode: 'no-cors', cache: 'no-store', signal: withTimeout(signal) });
  const roundTripMs = await measureRoundTrip(probe);
  const status = await fetchStatus(url, subject, signal);
  if (!status) return { url, roundTripMs };

  const node = status.nodes?.find((one) => one.this)?.name;
  const clockOffsetMs = Date.parse(status.time) + roundTripMs / 2 - Date.now();
  return { url, node, roundTripMs, clockOffsetMs };
}

/**
 * Measures the first node that answers.
 * @param {Subject} subject
 * @param {AbortSignal} signal
 * @returns {Promise<ServerResult>}
 */
export async function checkServer(subject, signal) {
  const urls = subject.servers.length > 0 ? subject.servers : [window.location.origin];
  const reasons = [];
  for (const url of urls) {
    try {
      return await measureNode(url, subject, signal);
    } catch (error) {
      reasons.push(`${url}: ${messageOf(error)}`);
    }
  }
  const code = navigator.onLine ? 'unreachable' : 'offline';
  return { failure: { code, reason: reasons.join('; ') } };
}
