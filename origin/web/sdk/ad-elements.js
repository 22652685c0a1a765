// The video elements of ads. Safari lets an element play audio only if it was loaded during a viewer's gesture, so they
// are made then, and used again for every ad.

export class AdElements {
  /**
   * One for the ad on screen, and one for the next.
   * @type {HTMLVideoElement[]}
   */
  #videos = [];

  /** Call it during a gesture. Loading would restart an element that has an ad, so that one is replaced. */
  unlock() {
    for (const at of [0, 1]) {
      const isFree = this.#videos[at]?.src === '';
      if (!isFree) this.#videos[at] = document.createElement('video');
      this.#videos[at].load();
    }
  }

  get free() {
    if (this.#videos.length === 0) this.unlock();
    return this.#videos.find(({ src }) => !src);
  }
}
