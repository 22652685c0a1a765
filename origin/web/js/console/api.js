// Requests to the node's API, with the operator's credentials.
import { NodeError, detailOf, hasStatus, messageOf, request } from '../../sdk/request.js';
import { credentials } from './signin.js';

/** @import { Claims, SignedToken } from './types.js' */

/** Longer than a node waits for a quorum or a storage, so that its own answer names the cause. */
const TIMEOUT_MS = 30_000;

/** Fires `change` when the shown data is out of date. */
export const changes = new EventTarget();
export const refreshNow = () => changes.dispatchEvent(new Event('change'));

/**
 * @param {string} path below `/api/v1/`
 * @param {RequestInit} options
 */
export function call(path, options = {}) {
  const headers = { ...credentials(), ...options.headers };
  return request(`/api/v1/${path}`, {
    cache: 'no-store',
    signal: AbortSignal.timeout(TIMEOUT_MS),
    ...options,
    headers,
  });
}

/**
 * `?a=1` from the parameters that have a value.
 * @param {Record<string, string | number | null | undefined>} parameters
 */
export function queryOf(parameters) {
  const given = Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, String(value)]] : []));
  return given.length > 0 ? `?${new URLSearchParams(given)}` : '';
}

/**
 * @template T
 * @param {string} path
 * @param {Parameters<typeof queryOf>[0]} query
 * @returns {Promise<T>}
 */
export async function get(path, query = {}) {
  const response = await call(path + queryOf(query));
  return response.json();
}

/**
 * Like `get`, but null for what does not exist.
 * @template T
 * @param {string} path
 * @returns {Promise<T | null>}
 */
export async function getIfPresent(path) {
  try {
    return await get(path);
  } catch (error) {
    if (hasStatus(error, 404)) return null;
    throw error;
  }
}

/**
 * Changes something. The view is refreshed after a refusal too, since stale data may be its cause.
 * @param {string} method
 * @param {string} path
 * @param {{body?: object, headers?: Record<string, string>}} content
 */
export async function send(method, path, { body, headers } = {}) {
  const type = body && { 'content-type': 'application/json' };
  try {
    return await call(path, { method, body: JSON.stringify(body), headers: { ...type, ...headers } });
  } finally {
    refreshNow();
  }
}

/**
 * @param {Claims} claims
 * @param {string} lifetime such as `3h`
 * @returns {Promise<SignedToken>}
 */
export async function signToken(claims, lifetime) {
  const response = await send('POST', 'tokens', { body: { ...claims, expires_in: lifetime } });
  return response.json();
}

/**
 * The text to show for a failure.
 * @param {unknown} error
 */
export function explain(error) {
  return error instanceof NodeError && error.slug === 'invalid-config' ? detailOf(error) : messageOf(error);
}
