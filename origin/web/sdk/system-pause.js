// Plays on when the viewer returns to a page whose video the system has paused, as a phone does for another app.

/** A phone may pause the video this long before it says that the page is hidden. */
const BEFORE_LEAVING_MS = 1500;

export class SystemPause {
  /**
   * When the video was paused by something other than the player; null while it was not.
   * @type {number | null}
   */
  #pausedAt = null;
  #leftAt = -Infinity;
  #isAway = false;
  #resume;

  /** @param {() => void} resume */
  constructor(resume) {
    this.#resume = resume;
  }

  /** @param {AbortSignal} signal */
  watch(signal) {
    this.clear();
    this.#isAway = document.hidden;
    document.addEventListener('visibilitychange', () => this.#noteAway(document.hidden), { signal });
    // A call or an assistant may cover the page without hiding it.
    window.addEventListener('blur', () => this.#noteAway(true), { signal });
    window.addEventListener('focus', () => this.#noteAway(document.hidden), { signal });
  }

  get isOn() {
    return this.#pausedAt !== null;
  }

  notePause() {
    this.#pausedAt = performance.now();
  }

  /** The video plays, or the viewer has paused it. */
  clear() {
    this.#pausedAt = null;
  }

  /** @param {boolean} isAway */
  #noteAway(isAway) {
    if (isAway === this.#isAway) return;
    this.#isAway = isAway;
    if (isAway) this.#leftAt = performance.now();
    else if (this.#pausedAt !== null && this.#pausedAt >= this.#leftAt - BEFORE_LEAVING_MS) this.#resume();
  }
}
