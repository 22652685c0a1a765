// Requests to a node, and their errors.
import { send } from './reachability.js';

/**
 * An error response (RFC 9457).
 * @typedef {{type?: string, title?: string, detail?: string, offer?: import('./types.js').Offer}} Problem
 */

const SEGMENT = /^[A-Za-z0-9._~-]{1,64}$/;

/**
 * Whether the node accepts `name` as a stream name.
 * @param {string} name
 */
export function validName(name) {
  const segments = name.split('/');
  return (
    segments.length <= 8 && segments.every((segment) => SEGMENT.test(segment) && !['.', '..', '-'].includes(segment))
  );
}

/** A failed request to the node. */
export class NodeError extends Error {
  /**
   * @param {number} status HTTP status; 0 if there was no response
   * @param {string} slug last segment of the problem type, such as `stream-not-found`
   * @param {string} message
   * @param {number | null} retryAfter seconds to wait before a retry, from `Retry-After`
   * @param {Problem} members the problem document (RFC 9457)
   */
  constructor(status, slug, message, retryAfter, members = {}) {
    super(message);
    this.status = status;
    this.slug = slug;
    this.members = members;
    this.retryAfter = retryAfter;
  }
}

/** Statuses of an unreachable, full or draining node: another node may succeed. */
export const UNAVAILABLE = [0, 502, 503, 504];

/**
 * Whether `error` is a failed request with one of `statuses`.
 * @param {unknown} error
 * @param {...number} statuses
 */
export function hasStatus(error, ...statuses) {
  return error instanceof NodeError && statuses.includes(error.status);
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/** Statuses of a refusal that a retry with the same credentials does not overcome. */
export const DENIED = [401, 403];

/** @param {unknown} error */
export function detailOf(error) {
  return error instanceof NodeError ? String(error.members.detail ?? '') : '';
}

/**
 * Whether the node has no access control and serves only its own machine: no credentials help.
 * @param {unknown} error
 */
export function isNodeClosed(error) {
  return detailOf(error).includes('[auth] open');
}

/** Reconnect attempts at a token's `max_sessions`: about half a minute. */
const SESSION_LIMIT_TRIES = 8;

/**
 * Whether a reconnect may have been refused only because the lost session still counts.
 * @param {unknown} error
 * @param {number} tries
 */
export function awaitsOwnSlot(error, tries) {
  return tries < SESSION_LIMIT_TRIES && hasStatus(error, 403) && detailOf(error).includes('max_sessions');
}

/**
 * Like `messageOf`, but a refusal is given as one sentence.
 * @param {unknown} error
 */
export function causeOf(error) {
  const detail = detailOf(error);
  if (!detail || !hasStatus(error, ...DENIED) || isNodeClosed(error)) return messageOf(error);
  return `Access denied: ${detail}.`;
}

/** @type {Partial<Record<string, string>>} */
const BY_PROBLEM_TYPE = {
  'stream-not-found': 'The stream is not live.',
  'invalid-stream-name': 'That is not a valid stream name.',
  'stream-busy': 'Another publisher is using this stream name.',
};

/** @type {Partial<Record<number, string>>} */
const BY_STATUS = {
  401: 'This stream requires a token.',
  403: 'Access denied.',
  404: 'The stream is not live.',
  409: 'Another publisher is using this stream name.',
  415: 'The node does not support this content type.',
  429: 'Too many requests: try again in a moment.',
  503: 'The node is at capacity: try again later.',
};

const WEBHOOK_RETRY_SECONDS = 2;

/**
 * Converts an error response to an error with a message for the user.
 * @param {Response} response
 */
export async function problem(response) {
  /** @type {Problem} */
  let body = {};
  if ((response.headers.get('content-type') ?? '').includes('json')) {
    body = await response.json().catch(() => ({}));
  }
  const slug =
    String(body.type ?? '')
      .split(/[/:#]/)
      .pop() ?? '';
  const summary =
    BY_PROBLEM_TYPE[slug] ??
    body.title ??
    BY_STATUS[response.status] ??
    `The node responded with status ${response.status}.`;
  const hasDetail = body.detail && body.detail !== summary;
  const message = hasDetail ? `${summary.replace(/\.$/, '')}: ${body.detail}` : summary;
  // While its webhook is down a node refuses good tokens too, so that counts as a request to try later.
  if (response.status === 403 && String(body.detail).includes('(webhook) failed'))
    return new NodeError(429, 'access-unavailable', `Cannot check access: ${body.detail}`, WEBHOOK_RETRY_SECONDS, body);
  const after = Number.parseFloat(response.headers.get('retry-after') ?? '');
  const retryAfter = Number.isFinite(after) ? Math.min(Math.max(after, 0), 60) : null;
  return new NodeError(response.status, slug, message, retryAfter, body);
}

/**
 * `fetch` that throws a `NodeError` on an error status or a network failure.
 * @param {string} url
 * @param {RequestInit} options
 */
export async function request(url, options = {}) {
  let response;
  try {
    response = await send(url, options);
  } catch {
    throw new NodeError(0, 'unreachable', 'The node cannot be reached.', null);
  }
  if (!response.ok) throw await problem(response);
  return response;
}

/**
 * A response's bytes. A body that breaks off counts as an unreachable node.
 * @param {Response} response
 * @param {(response: Response) => Promise<ArrayBuffer | Uint8Array<ArrayBuffer>>} read
 */
export async function readBody(response, read = (whole) => whole.arrayBuffer()) {
  try {
    const bytes = await read(response);
    return bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes);
  } catch {
    throw new NodeError(0, 'unreachable', 'The response was cut off.', null);
  }
}

/** A node that has crashed or is cut off may never respond. */
const API_TIMEOUT_MS = 5000;

/**
 * Fetches a JSON document; the caller states its type.
 * @param {string} path
 * @param {RequestInit} options
 * @returns {Promise<unknown>}
 */
export async function json(path, options = {}) {
  const signal = AbortSignal.timeout(API_TIMEOUT_MS);
  const headers = { accept: 'application/json' };
  const response = await request(path, { headers, cache: 'no-store', signal, ...options });
  return response.json();
}

const RETRY_FIRST_MS = 500;
const RETRY_MAX_MS = 8000;

/**
 * Milliseconds before the next retry: the node's `Retry-After`, or else exponential backoff.
 * @param {number} tries
 * @param {unknown} error
 */
export function retryDelay(tries, error) {
  // Jitter, so that clients refused together do not return together.
  if (error instanceof NodeError && error.retryAfter !== null) {
    return Math.max(error.retryAfter * 1000, 250) * (1 + Math.random() / 2);
  }
  return Math.min(RETRY_FIRST_MS * 2 ** tries, RETRY_MAX_MS) * (0.5 + Math.random() / 2);
}

/**
 * `url` with those of the query's parameters that have a value.
 * @param {string} url
 * @param {Record<string, string | null | undefined>} query
 */
export function withQuery(url, query) {
  const result = new URL(url);
  for (const [key, value] of Object.entries(query)) if (value) result.searchParams.set(key, value);
  return result.href;
}
