// Checks the room: joins it as a bidder's page does, and measures a round trip. It sends nothing but pings.
import { Room } from '/sdk/headwater.js';
import { messageOf, withQuery } from '../sdk/request.js';
import { aborted, nextEvent } from '../sdk/waiting.js';
import { measureRoundTrip, withTimeout } from './check-server.js';

/** @import { RoomResult, Subject } from './check-types.js' */

const TIMEOUT_MS = 10_000;
const FULL_STATUSES = [429, 503];

/**
 * @param {Subject} subject
 * @param {AbortSignal} signal
 * @returns {Promise<RoomResult>}
 */
async function join({ src, token, servers }, signal) {
  const startedAt = performance.now();
  const room = new Room({ src, token, servers, lots: 'current' });
  const failure = await new Promise((resolve) => {
    room.addEventListener('state', ({ detail }) => {
      if (detail.state === 'open') resolve(null);
    });
    room.addEventListener('error', ({ detail }) => resolve({ code: detail.code, reason: detail.reason }));
    aborted(signal).then(() => resolve({ code: 'unreachable', reason: 'no WebSocket opens in time' }));
  });
  const connectMs = performance.now() - startedAt;
  const url = room.node ?? undefined;
  const { rights } = room.client;
  room.close();
  return failure ? { url, failure } : { url, rights, connectMs };
}

/**
 * Resolves at the next message of `kind`. Throws if the socket closes first, or `signal` aborts.
 * @param {WebSocket} socket
 * @param {string} kind
 * @param {AbortSignal} signal
 */
function nextMessage(socket, kind, signal) {
  return new Promise((resolve, reject) => {
    socket.onmessage = ({ data }) => {
      if (JSON.parse(data).kind === kind) resolve(null);
    };
    nextEvent(socket, ['close'], signal).then(() => reject(new Error(`the WebSocket gave no ${kind}`)));
  });
}

/**
 * Uses a socket of its own, since `Room` does not pass pongs on.
 * @param {string} url the node's
 * @param {Subject} subject
 * @param {AbortSignal} signal
 */
async function ping(url, { stream, token }, signal) {
  const address = withQuery(`${url}/rooms/${stream}`, { token, lots: 'current' });
  const socket = new WebSocket(address.replace(/^http/, 'ws'));
  try {
    await nextMessage(socket, 'welcome', signal);
    return await measureRoundTrip(() => {
      socket.send(JSON.stringify({ kind: 'ping' }));
      return nextMessage(socket, 'pong', signal);
    });
  } finally {
    socket.close();
  }
}

/**
 * Browsers hide why a WebSocket was refused. A room that is full refuses a listener by HTTP too.
 * @param {string} url the node's
 * @param {Subject} subject
 * @param {AbortSignal} signal
 */
async function isFull(url, { stream, token }, signal) {
  const address = withQuery(`${url}/rooms/${stream}/-/events`, { token, lots: 'current' });
  const response = await fetch(address, { signal: withTimeout(signal) }).catch(() => null);
  await response?.body?.cancel().catch(() => null);
  return response !== null && FULL_STATUSES.includes(response.status);
}

/**
 * @param {Subject} subject
 * @param {AbortSignal} signal
 * @returns {Promise<RoomResult>}
 */
export async function checkRoom(subject, signal) {
  const result = await join(subject, withTimeout(signal, TIMEOUT_MS));
  const { url } = result;
  if (!url) return result;

  if (!result.failure) {
    try {
      result.roundTripMs = await ping(url, subject, withTimeout(signal, TIMEOUT_MS));
    } catch (error) {
      result.failure = { code: 'unreachable', reason: messageOf(error) };
    }
  }
  if (result.failure?.code === 'unreachable' && (await isFull(url, subject, signal))) {
    result.failure = { code: 'overloaded', reason: 'the room takes no more listeners' };
  }
  return result;
}
