// When the controls are shown. A finger must bring them back before it can use them.
import { isTouchDevice } from './touch.js';

/** The controls fade after this long without input. A finger takes longer to aim. */
const IDLE_MS = { mouse: 2500, touch: 3500 };

const CONTROLS = 'a, button, input, select, textarea, label, dialog';

export class Fading {
  isFaded = false;
  /** Whether the last press was a finger's or a pen's. */
  isByTouch = false;
  #timer = 0;
  #frame;
  #owner;

  /**
   * @param {HTMLElement} frame
   * @param {object} owner
   * @param {() => boolean} owner.mayFade
   * @param {() => void} owner.onChange
   * @param {() => void} owner.onInput
   */
  constructor(frame, owner) {
    this.#frame = frame;
    this.#owner = owner;
    frame.addEventListener('pointerdown', ({ pointerType }) => {
      this.isByTouch = pointerType !== 'mouse';
      // Controls that appeared under a finger would get its click.
      if (!this.isByTouch || !this.isFaded) this.wake();
    });
    frame.addEventListener('pointermove', ({ pointerType }) => {
      if (pointerType === 'mouse' || !this.isFaded) this.wake();
    });
    frame.addEventListener('click', (event) => this.#onClick(event));
    frame.addEventListener('keydown', () => this.wake());
  }

  wake() {
    this.#fade(false);
    this.#timer = setTimeout(() => this.#fade(this.#owner.mayFade()), isTouchDevice() ? IDLE_MS.touch : IDLE_MS.mouse);
    this.#owner.onInput();
  }

  /**
   * A tap on the video shows the controls, and the next one hides them. The page's own controls do neither.
   * @param {MouseEvent} event
   */
  #onClick(event) {
    // The path outlasts an icon that the click has replaced.
    const elements = event.composedPath().filter((one) => one instanceof Element);
    const control = elements.slice(0, elements.indexOf(this.#frame)).find((one) => one.matches(CONTROLS));
    if (control?.closest('[slot]')) return;
    if (!control && this.isByTouch && !this.isFaded) this.#fade(this.#owner.mayFade());
    else this.wake();
  }

  /** @param {boolean} isFaded */
  #fade(isFaded) {
    clearTimeout(this.#timer);
    if (isFaded === this.isFaded) return;
    this.isFaded = isFaded;
    this.#owner.onChange();
  }
}
