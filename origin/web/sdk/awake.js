// Keeps a phone's screen on: it would lock even while its camera is live, and that stops the camera.

/**
 * Holds a wake lock while `isWanted`, which is asked at each `state` event of `target`.
 * @param {EventTarget} target
 * @param {() => boolean} isWanted
 * @param {AbortSignal} signal
 */
export function keepAwake(target, isWanted, signal) {
  /** @type {Promise<WakeLockSentinel | null> | null} */
  let lock = null;
  const update = () => {
    // The browser releases the lock of a hidden page, and may refuse one to save power.
    if (isWanted() && !document.hidden) {
      lock ??= navigator.wakeLock?.request('screen').catch(() => null);
    } else {
      lock?.then((held) => held?.release());
      lock = null;
    }
  };
  target.addEventListener('state', update, { signal });
  document.addEventListener('visibilitychange', update, { signal });
}
