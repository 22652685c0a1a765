// Gives an element the shape of its video, and a width in layouts that ask the content for one.
import { addStyle, create } from './dom.js';

/** Renditions of one video differ this much by rounding, which must not move the page. */
const TOLERANCE = 0.02;

export class Shape {
  /** An empty box in the flow. The element's own `aspect-ratio` and `max-height` stay free for the page. */
  element = create('div', { class: 'shape' });
  /** Has a height only if the page gives the element a height or a ratio. Otherwise the parent's height is the limit. */
  given = create('div', { class: 'given' });
  #ratio = 0;
  /**
   * A sheet, since React would take an attribute for a mistake in the server's HTML.
   * @type {{disabled: boolean} | undefined}
   */
  #unsized;
  #host;

  /**
   * @param {HTMLElement} host
   * @param {HTMLVideoElement} video
   * @param {string} unsizedStyle applies while the page gives the element no height or ratio
   */
  constructor(host, video, unsizedStyle) {
    this.#host = host;
    video.addEventListener('resize', () => this.take(video.videoWidth, video.videoHeight));
    // A page's own tests may have a DOM without layout.
    if (!globalThis.ResizeObserver) return;
    new ResizeObserver(([{ contentRect }]) => {
      this.#unsized ??= addStyle(/** @type {ShadowRoot} */ (host.shadowRoot), unsizedStyle);
      this.#unsized.disabled = contentRect.height > 0;
    }).observe(this.given);
  }

  /**
   * The last shape stays while there is no video, as during a reconnect.
   * @param {number} width
   * @param {number} height
   */
  take(width, height) {
    const ratio = width / height;
    if (!width || !height || Math.abs(ratio - this.#ratio) < ratio * TOLERANCE) return;
    this.#ratio = ratio;
    this.element.style.setProperty('--shape', `${width} / ${height}`);
    this.#host.toggleAttribute('upright', ratio < 1);
  }
}
