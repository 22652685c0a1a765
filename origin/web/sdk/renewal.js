// Presents a fresh token to a node, on behalf of a session that is open.
import { DENIED, hasStatus, messageOf, retryDelay } from './request.js';
import { pause } from './waiting.js';

/** @import { Token } from './token.js' */

/** Refusals that another try does not overcome. The session then lasts as long as its old token. */
const REFUSED = [400, 405, 413, ...DENIED];

/**
 * Calls `send` until the node has taken or refused the current token, a fresher one comes, or `signal` aborts.
 * @template Answer
 * @param {Token} token
 * @param {() => Promise<Answer>} send
 * @param {AbortSignal} signal
 * @param {number[]} final further statuses that count as a refusal
 * @returns {Promise<Answer | null>} null unless the node has taken it, and it is still the current one
 */
export async function present(token, send, signal, final = []) {
  const { value } = token;
  const isCurrent = () => value === token.value && !signal.aborted;
  for (let tries = 0; isCurrent(); tries += 1) {
    try {
      const answer = await send();
      return isCurrent() ? answer : null;
    } catch (error) {
      const isRefused = hasStatus(error, ...REFUSED, ...final);
      if (isCurrent() && (isRefused || tries === 0))
        console.warn('the node has not taken the fresh token:', messageOf(error));
      if (isRefused) break;
      await pause(retryDelay(tries, error), signal);
    }
  }
  return null;
}
