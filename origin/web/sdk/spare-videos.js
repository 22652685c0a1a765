// The further video elements of ads, replays and angles. Safari plays audio, and in Low Power Mode anything at all, only
// in an element that was loaded during a gesture. So some are made at each gesture, and used again.

export class SpareVideos {
  /** @type {HTMLVideoElement[]} */
  #free = [];
  /** @type {WeakSet<HTMLVideoElement>} */
  #unlocked = new WeakSet();
  #count;

  /** @param {number} count how many may be in use at once */
  constructor(count) {
    this.#count = count;
  }

  /** Call it during a gesture. */
  unlock() {
    while (this.#free.length < this.#count) this.#free.push(document.createElement('video'));
    for (const video of this.#free) {
      video.load();
      this.#unlocked.add(video);
    }
  }

  /** The one that has been free the longest. */
  take() {
    const video = this.#free.shift() ?? document.createElement('video');
    video.removeAttribute('style');
    return video;
  }

  /**
   * Takes an element off the page, and ends its loading.
   * @param {HTMLVideoElement} video
   */
  giveBack(video) {
    video.remove();
    video.removeAttribute('src');
    video.load();
    if (this.#unlocked.has(video) && this.#free.length < this.#count) this.#free.push(video);
  }
}
