// Virtual time and seeded chance, for the length of one test.
import { install } from '@sinonjs/fake-timers';

const START = Date.parse('2027-01-01T12:00:00Z');
const TIMERS = ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'];
const POLL_MS = 50;
/** Set `SEED` to try the library's jitter with other numbers. */
const SEED = Number(process.env.SEED ?? 1);

/** Node's own would use a real timer. */
function signalAfter(milliseconds) {
  const controller = new AbortController();
  setTimeout(() => controller.abort(new DOMException('The time is up.', 'TimeoutError')), milliseconds);
  return controller.signal;
}

/** A linear congruential generator. */
function seededRandom(seed) {
  let state = Math.imul(seed, 0x9e3779b1);
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}

export class Clock {
  #timers = install({ now: START, toFake: TIMERS });
  #real = { timeout: AbortSignal.timeout, random: Math.random };

  constructor() {
    AbortSignal.timeout = signalAfter;
    Math.random = seededRandom(SEED);
  }

  uninstall() {
    this.#timers.uninstall();
    AbortSignal.timeout = this.#real.timeout;
    Math.random = this.#real.random;
  }

  /** Runs the timers of the next `milliseconds`, and the promises that they settle. */
  async pass(milliseconds) {
    await this.#timers.tickAsync(milliseconds);
  }

  /** Passes time until `probe` returns something truthy, and returns that. */
  async until(what, probe, withinMs = 10_000) {
    for (let passedMs = 0; passedMs <= withinMs; passedMs += POLL_MS) {
      const found = probe();
      if (found) return found;
      await this.pass(POLL_MS);
    }
    throw new Error(`not within ${withinMs} ms: ${what}`);
  }

  /** Passes time until `promise` has settled, and settles as it does. */
  async settle(promise) {
    let isSettled = false;
    Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    await this.until('a promise settles', () => isSettled);
    return promise;
  }
}

/** For a fake that takes its time. Tests themselves call `Clock.pass`. */
export const delay = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
