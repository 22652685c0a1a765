// Shows the operator's image or clip while a stream has no publisher.
import { cover } from './hold.js';

export class Slate {
  #video;
  /** @type {HTMLElement | null} */
  #shown = null;

  /** @param {HTMLVideoElement} video */
  constructor(video) {
    this.#video = video;
  }

  /** @param {string | null} url null to hide it */
  show(url) {
    if (url === (this.#shown?.getAttribute('src') ?? null)) return;
    this.#shown?.remove();
    this.#shown = null;
    if (!url) return;
    const element = /\.(mp4|webm|m3u8)([?#]|$)/.test(url)
      ? Object.assign(document.createElement('video'), { autoplay: true, loop: true, muted: true, playsInline: true })
      : Object.assign(document.createElement('img'), { alt: '' });
    element.addEventListener('error', () => {
      element.hidden = true;
    });
    element.src = url;
    this.#shown = element;
    cover(this.#video, element);
  }
}
