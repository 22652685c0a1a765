// The video elements of replays and angles. In Low Power Mode an iPhone plays only an element that was loaded during a
// gesture, even a muted one. So some are made at each gesture, and used again.

/** Two cameras during a change, a replay, and the hidden video that loads its events. */
const SPARES = 4;

export class SpareVideos {
  /** @type {HTMLVideoElement[]} */
  #free = [];
  /** @type {WeakSet<HTMLVideoElement>} */
  #unlocked = new WeakSet();

  /** Call it during a gesture. */
  unlock() {
    while (this.#free.length < SPARES) this.#free.push(document.createElement('video'));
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

  /** @param {HTMLVideoElement} video without a source, and off the page */
  giveBack(video) {
    if (this.#unlocked.has(video) && this.#free.length < SPARES) this.#free.push(video);
  }
}
