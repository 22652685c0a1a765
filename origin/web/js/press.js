// Ties a press to what the user saw, on a page that can change under the finger.

/** Whether something has been on the screen for long enough to have been read. */
export class ReadingTime {
  /** @type {string | null} */
  #shown = null;
  #readAt = Infinity;
  #frame = 0;
  #timer = 0;
  #durationMs;
  #onRead;

  /**
   * @param {number} durationMs
   * @param {() => void} onRead
   */
  constructor(durationMs, onRead) {
    this.#durationMs = durationMs;
    this.#onRead = onRead;
  }

  /**
   * Starts the time again, unless `shown` is the same as before.
   * @param {string} shown
   */
  show(shown) {
    if (shown === this.#shown) return;
    this.#shown = shown;
    this.restart();
  }

  /** Starts the time again, as when the same thing has just been uncovered. */
  restart() {
    this.#readAt = Infinity;
    cancelAnimationFrame(this.#frame);
    clearTimeout(this.#timer);
    // It counts from the next frame: a hidden or stalled page shows nothing.
    this.#frame = requestAnimationFrame(() => {
      this.#timer = setTimeout(() => {
        this.#readAt = performance.now();
        this.#onRead();
      }, this.#durationMs);
    });
  }

  /** @param {number} at an event's `timeStamp`, which on a busy page is well before its handler runs */
  isOver(at = performance.now()) {
    return at >= this.#readAt;
  }
}

/**
 * On a click, calls `act` with what `look` returned when the finger or the key went down. A held key acts once.
 * @template T
 * @param {HTMLElement} button
 * @param {(event: Event) => T} look
 * @param {(seen: T) => void} act
 */
export function onPress(button, look, act) {
  /** @type {{isPointer: boolean, seen: T} | null} */
  let press = null;
  button.addEventListener('pointerdown', (event) => {
    press = { isPointer: true, seen: look(event) };
  });
  button.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' && event.key !== ' ') return;
    if (event.repeat) event.preventDefault();
    else press = { isPointer: false, seen: look(event) };
  });
  button.addEventListener('click', (event) => {
    // Assistive technology clicks without a press, and an earlier press may have ended without a click.
    const isPointerClick = event.detail > 0;
    const seen = press?.isPointer === isPointerClick ? press.seen : look(event);
    press = null;
    act(seen);
  });
}
