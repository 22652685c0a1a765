// Keeps a phone's screen on.

/** @type {Promise<WakeLockSentinel | null> | null} */
let screenLock = null;

/**
 * Acquires or releases the wake lock: phones lock even while muted video plays or a camera is live.
 * Call it periodically, because the browser releases the lock when the page is hidden.
 * @param {boolean} wanted
 */
export function keepScreenOn(wanted) {
  if (wanted && !screenLock) {
    screenLock = (navigator.wakeLock?.request('screen') ?? Promise.resolve(null)).catch(() => null);
    screenLock.then((lock) =>
      lock?.addEventListener('release', () => {
        screenLock = null;
      }),
    );
  } else if (!wanted && screenLock) {
    screenLock.then((lock) => lock?.release());
    screenLock = null;
  }
}
