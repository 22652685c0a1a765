// Freeze frame: keeps a video's last frame visible while the player reconnects.

export class Hold {
  #video;
  #canvas = document.createElement('canvas');

  /** @param {HTMLVideoElement} video */
  constructor(video) {
    this.#video = video;
    this.#canvas.className = 'held';
    this.#canvas.hidden = true;
    this.#canvas.setAttribute('aria-hidden', 'true');
    video.after(this.#canvas);
  }

  get visible() {
    return !this.#canvas.hidden;
  }

  /** Captures the current frame. Call it before the tracks end: afterwards the video is black. */
  take() {
    const { videoWidth: width, videoHeight: height, readyState } = this.#video;
    if (width === 0 || readyState < HTMLMediaElement.HAVE_CURRENT_DATA) return;
    this.#canvas.width = width;
    this.#canvas.height = height;
    this.#canvas.getContext('2d')?.drawImage(this.#video, 0, 0, width, height);
    this.#canvas.hidden = false;
  }

  drop() {
    this.#canvas.hidden = true;
  }
}
