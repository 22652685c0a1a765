// A built-in page's wake lock.
import { ScreenLock } from '../sdk/awake.js';

const lock = new ScreenLock();

/** @param {boolean} isWanted */
export function keepScreenOn(isWanted) {
  lock.keep(isWanted);
}
