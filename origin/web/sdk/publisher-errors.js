// What can go wrong for a publisher: a stable code, and a message that says what to do.
import { PlayerError, refusalCode } from './errors.js';
import { DENIED, NodeError, detailOf, hasStatus, messageOf } from './request.js';

export const PUBLISHER_MESSAGES = {
  'bad-address': 'This is not the address of a stream.',
  'insecure-source': 'This page is secure (https), so it cannot publish to an http address.',
  'insecure-page': 'The camera and the microphone work only on a secure (https) page.',
  unsupported: 'This browser cannot send this video.',
  'permission-denied':
    'Permission to use the camera or the microphone was refused. Allow it in the browser’s settings for this site, then try again.',
  'screen-denied': 'The screen was not shared.',
  'device-busy': 'The camera or the microphone is busy. Close the other program that uses it, then try again.',
  'device-missing': 'The camera or the microphone was not found. Connect it, then try again.',
  'no-camera': 'No camera was found, so only audio is sent.',
  'no-microphone': 'No microphone was found, so no audio is sent.',
  'camera-unplugged': 'The camera was unplugged. Connect it again, or choose another.',
  'microphone-unplugged': 'The microphone was unplugged. Connect it again, or choose another.',
  'no-frames': 'This camera gives no video. Choose another.',
  'device-suspended': 'The system has paused the camera or the microphone, as during a call.',
  'capture-failed': 'The camera, the microphone or the screen cannot be opened.',
  'token-required': 'This stream needs a token.',
  'token-expired': 'Your access to this stream has expired.',
  'token-invalid': 'This token is not valid.',
  'no-token': 'This page could not get a token. Retrying',
  'not-allowed': 'You may not publish this stream.',
  'stream-busy': 'Another publisher is using this stream.',
  'taken-over': 'Someone else has taken the stream over.',
  kicked: 'An operator has ended this session.',
  refused: 'The server has refused this stream.',
  'event-refused': 'The event was not sent.',
  'no-answer': 'The server has not answered, so the event may or may not have been sent.',
  unreachable: 'The server cannot be reached. Retrying',
  'blocked-by-policy': 'This page’s Content-Security-Policy blocks the connection to the server.',
  'media-unreachable': 'The server answers, but no media gets through to its WebRTC port. Retrying',
  'turn-failed': 'The server answers, but no media gets through, and its TURN server does not work. Retrying',
  'access-unavailable': 'Your access cannot be checked now. Retrying',
  overloaded: 'The server is busy. Retrying',
  'publishing-failed': 'Publishing has failed. Retrying',
  'weak-uplink': 'Your connection is too weak, so viewers get worse video. Use a cable, or move closer to the router.',
  'cpu-overloaded': 'This device is overloaded, so viewers get worse video. Close other programs.',
};

/** @typedef {keyof typeof PUBLISHER_MESSAGES} PublisherErrorCode */

/** The `detail` of a publisher's `error` event. */
export class PublisherError extends Error {
  /** Whether the publisher has stopped. */
  fatal = false;

  /**
   * @param {PublisherErrorCode} code
   * @param {string} reason the technical cause
   */
  constructor(code, reason = '') {
    super(PUBLISHER_MESSAGES[code]);
    this.code = code;
    this.reason = reason;
  }
}

/**
 * Firefox reports a busy device as an abort.
 * @type {Partial<Record<string, PublisherErrorCode>>}
 */
const CAPTURE_CODES = {
  NotAllowedError: 'permission-denied',
  SecurityError: 'permission-denied',
  NotFoundError: 'device-missing',
  OverconstrainedError: 'device-missing',
  NotReadableError: 'device-busy',
  AbortError: 'device-busy',
};

/**
 * A failure of `getUserMedia`, as the user should see it.
 * @param {unknown} error
 */
export function explainCapture(error) {
  if (error instanceof PublisherError) return error;
  return new PublisherError(CAPTURE_CODES[Object(error).name] ?? 'capture-failed', messageOf(error));
}

/**
 * @param {NodeError} error
 * @returns {PublisherErrorCode}
 */
function requestCode(error) {
  if (hasStatus(error, ...DENIED)) return refusalCode(error);
  if (error.status === 429 && error.slug === 'access-unavailable') return error.slug;
  if (hasStatus(error, 409)) return 'stream-busy';
  if (hasStatus(error, 400, 415, 422)) return 'refused';
  if (hasStatus(error, 0, 502, 504)) return 'unreachable';
  return hasStatus(error, 429, 503) ? 'overloaded' : 'publishing-failed';
}

/**
 * Any other failure.
 * @param {unknown} error
 */
export function explainPublishing(error) {
  if (error instanceof PublisherError) return error;
  if (error instanceof PlayerError)
    return new PublisherError(error.code === 'insecure-source' ? error.code : 'bad-address', error.reason);
  if (!(error instanceof NodeError)) return new PublisherError('publishing-failed', messageOf(error));
  const code = requestCode(error);
  const detail = code === 'publishing-failed' ? '' : detailOf(error);
  return new PublisherError(code, detail || error.message);
}
