// Cancellable waits and back-off.

const BACK_OFF_FIRST_MS = 250;
const BACK_OFF_MAX_MS = 5000;

/**
 * Exponential backoff in milliseconds, jittered so that viewers do not retry in lockstep.
 * @param {number} tries
 * @param {number} random from 0 to 1
 */
export function backOff(tries, random = Math.random()) {
  return Math.min(BACK_OFF_FIRST_MS * 2 ** tries, BACK_OFF_MAX_MS) * (0.5 + random / 2);
}

/**
 * Resolves after the delay, or as soon as `signal` aborts.
 * @param {number} milliseconds
 * @param {AbortSignal | null} [signal]
 * @returns {Promise<void>}
 */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = setTimeout(finish, milliseconds);
    signal?.addEventListener('abort', finish);
    if (signal?.aborted) finish();
  });
}

/**
 * `AbortSignal.any`, with a fallback for browsers older than 2024.
 * @param {AbortSignal[]} signals
 */
export function firstOf(signals) {
  if (AbortSignal.any) return AbortSignal.any(signals);
  const combined = new AbortController();
  for (const signal of signals) {
    const abort = () => combined.abort(signal.reason);
    signal.addEventListener('abort', abort, { once: true, signal: combined.signal });
    if (signal.aborted) abort();
  }
  return combined.signal;
}

/**
 * Resolves at the next event of one of `types`, with its type, or with null once `signal` aborts.
 * @param {EventTarget} target
 * @param {string[]} types
 * @param {AbortSignal} signal
 * @returns {Promise<string | null>}
 */
export function nextEvent(target, types, signal) {
  return new Promise((resolve) => {
    const done = new AbortController();
    /** @param {string | null} type */
    const finish = (type) => {
      done.abort();
      resolve(type);
    };
    for (const type of types) target.addEventListener(type, () => finish(type), { signal: done.signal });
    signal.addEventListener('abort', () => finish(null), { signal: done.signal });
    if (signal.aborted) finish(null);
  });
}

/**
 * Resolves once `signal` aborts.
 * @param {AbortSignal} signal
 */
export const aborted = (signal) => nextEvent(signal, [], signal);
