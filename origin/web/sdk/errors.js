// What can go wrong for a viewer: a stable code, and a message for the screen.
import { DENIED, NodeError, detailOf, hasStatus, isNodeClosed, messageOf } from './request.js';

export const MESSAGES = {
  'bad-address': 'There is no stream at this address.',
  'insecure-source': 'This page is secure (https), so it cannot play a stream from an http address.',
  'token-required': 'This stream needs a token.',
  'token-expired': 'Your access to this stream has expired.',
  'token-invalid': 'This token is not valid.',
  'no-token': 'This page cannot confirm your access. Retrying',
  'not-allowed': 'You may not watch this stream.',
  'access-unavailable': 'Your access cannot be checked now. Retrying',
  'payment-required': 'This stream needs a ticket.',
  'no-licence': 'This stream is protected, and this browser got no licence for it.',
  kicked: 'An operator has ended this session.',
  unsupported: 'This browser cannot play this stream.',
  'not-live': 'Waiting for the stream to start',
  'stream-ended': 'The stream has ended',
  'no-recording': 'This recording is not available.',
  'no-rewind': 'This stream cannot be rewound now.',
  'no-replay': 'This replay is not available.',
  'no-angle': 'This camera is not available.',
  offline: 'You are offline. Waiting for the network',
  unreachable: 'The server cannot be reached. You may be offline. Retrying',
  'blocked-by-policy': 'This page’s Content-Security-Policy blocks the stream.',
  'media-unreachable': 'The server answers, but no media gets through to its WebRTC port. Retrying',
  overloaded: 'The server is busy. Retrying',
  'playback-failed': 'Playback has failed. Retrying',
  'autoplay-blocked': 'This browser blocks autoplay.',
  'slow-connection': 'Your connection is slow, or a proxy delays it: you are behind live.',
  'wrong-clock': 'This device’s clock is wrong. The player uses the server’s.',
  'no-answer': 'The server has not answered, so this may or may not have counted.',
  'not-connected': 'There is no connection to the room.',
};

/** @typedef {keyof typeof MESSAGES} ErrorCode */

/** The `detail` of a player's or a room's `error` event. */
export class PlayerError extends Error {
  /** Whether the player has stopped. */
  fatal = false;
  /**
   * With `payment-required`, where the viewer can pay.
   * @type {string | null}
   */
  url = null;

  /**
   * @param {ErrorCode} code
   * @param {string} reason the technical cause
   */
  constructor(code, reason = '') {
    super(MESSAGES[code]);
    this.code = code;
    this.reason = reason;
  }
}

/** The codes of refusals that another token may overcome. */
export const REFUSALS = ['token-required', 'token-expired', 'token-invalid', 'not-allowed'];

/** @param {NodeError} error */
export function refusalCode(error) {
  if (error.slug === 'token-invalid') return detailOf(error).includes('expired') ? 'token-expired' : 'token-invalid';
  return error.status === 401 && !isNodeClosed(error) ? 'token-required' : 'not-allowed';
}

/**
 * @param {NodeError} error
 * @returns {ErrorCode}
 */
function failureCode(error) {
  if (error.slug === 'stream-protected') return 'unsupported';
  if (hasStatus(error, ...DENIED)) return refusalCode(error);
  if (error.status === 429 && error.slug === 'access-unavailable') return error.slug;
  if (error.slug === 'stream-not-found') return 'not-live';
  if (error.status === 422 || error.slug.startsWith('codec-not') || error.slug === 'webrtc-off') return 'unsupported';
  // Another server, or a proxy that does not pass this path on.
  if (hasStatus(error, 400, 404, 405, 501) && ['', 'not-found', 'invalid-stream-name'].includes(error.slug)) {
    return 'bad-address';
  }
  if (error.slug === 'no-location') return 'bad-address';
  if (hasStatus(error, 0, 502, 504)) return 'unreachable';
  return hasStatus(error, 429, 503) && error.slug !== 'media-not-ready' ? 'overloaded' : 'playback-failed';
}

/**
 * Any failure as a viewer should see it.
 * @param {unknown} error
 */
export function explain(error) {
  if (error instanceof PlayerError) return error;
  if (error instanceof NodeError) return new PlayerError(failureCode(error), detailOf(error) || error.message);
  return new PlayerError('playback-failed', messageOf(error));
}
