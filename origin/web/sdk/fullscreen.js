// Full screen for the whole element. Where a browser has none, as on iPhones, the element fills the window.
import { dropSecondTap } from './touch.js';

const FILLS_WINDOW = 'fills-window';

export class Fullscreen {
  #host;
  #video;
  #onChange;
  /** @type {AbortController | null} */
  #filling = null;

  /**
   * @param {HTMLElement} host
   * @param {HTMLVideoElement} video
   * @param {() => void} onChange
   */
  constructor(host, video, onChange) {
    this.#host = host;
    this.#video = video;
    this.#onChange = onChange;
    host.addEventListener('fullscreenchange', () => {
      this.turnScreen();
      onChange();
    });
  }

  get isOn() {
    return this.#filling !== null || this.#hasScreen;
  }

  /** An iframe's window is too small to fill, so it needs the permission, or Safari's full screen for the bare video. */
  get isPossible() {
    return document.fullscreenEnabled || window.top === window.self || Boolean(this.#video.webkitSupportsFullscreen);
  }

  get #hasScreen() {
    return /** @type {Document} */ (this.#host.getRootNode()).fullscreenElement === this.#host;
  }

  toggle() {
    if (this.isOn) dropSecondTap();
    if (this.#filling) this.leaveWindow();
    else if (this.#hasScreen) document.exitFullscreen();
    else if (document.fullscreenEnabled) this.#host.requestFullscreen().catch(() => this.#fillWindow());
    else if (window.top === window.self) this.#fillWindow();
    else if (this.isPossible) this.#video.webkitEnterFullscreen?.();
  }

  /** Turns a phone's screen to the video's shape, even if its rotation is locked. Leaving full screen undoes that. */
  turnScreen() {
    const { videoWidth, videoHeight } = this.#video;
    if (!this.#hasScreen || videoWidth === videoHeight) return;
    screen.orientation?.lock?.(videoWidth > videoHeight ? 'landscape' : 'portrait').catch(() => {
      // A desk's screen does not turn.
    });
  }

  leaveWindow() {
    if (!this.#filling) return;
    this.#filling.abort();
    this.#filling = null;
    this.#host.removeAttribute('popover');
    this.#host.removeAttribute(FILLS_WINDOW);
    this.#onChange();
  }

  #fillWindow() {
    const host = this.#host;
    this.#filling = new AbortController();
    const onKey = (/** @type {KeyboardEvent} */ { key }) => {
      if (key === 'Escape') this.leaveWindow();
    };
    document.addEventListener('keydown', onKey, { signal: this.#filling.signal });
    host.setAttribute(FILLS_WINDOW, '');
    // As a popover it is above the whole page, whatever its ancestors clip or transform.
    host.setAttribute('popover', 'manual');
    host.showPopover?.();
    this.#onChange();
  }
}
