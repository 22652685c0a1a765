// Keeps a phone's screen on: it would lock even while muted video plays or its camera is live.

export class ScreenLock {
  #isWanted = false;
  /** @type {Promise<WakeLockSentinel | null> | null} */
  #request = null;

  /** @param {boolean} isWanted */
  keep(isWanted) {
    if (isWanted === this.#isWanted) return;
    this.#isWanted = isWanted;
    // The browser releases the lock of a hidden page, and may refuse one until the user acts.
    for (const type of ['visibilitychange', 'click']) {
      if (isWanted) document.addEventListener(type, this.#update);
      else document.removeEventListener(type, this.#update);
    }
    this.#update();
  }

  #update = async () => {
    if (!this.#isWanted || document.hidden) {
      this.#request?.then((lock) => lock?.release());
      this.#request = null;
      return;
    }
    if (this.#request || !navigator.wakeLock) return;
    const request = navigator.wakeLock.request('screen').catch(() => null);
    const forget = () => {
      if (this.#request === request) this.#request = null;
    };
    this.#request = request;
    const lock = await request;
    if (lock) lock.addEventListener('release', forget);
    else forget();
  };
}
