// Freeze frame: keeps a video's last frame visible while the player reconnects.

export class Hold {
  #video;
  #canvas = document.createElement('canvas');

  /** @param {HTMLVideoElement} video */
  constructor(video) {
    this.#video = video;
    this.#canvas.className = 'held';
    this.#canvas.setAttribute('aria-hidden', 'true');
  }

  get visible() {
    return this.#canvas.isConnected;
  }

  /** Covers the video with its current frame. Call it before the source ends: afterwards the video is black. */
  take() {
    const video = this.#video;
    const { videoWidth: width, videoHeight: height } = video;
    if (this.visible || width === 0 || video.readyState < video.HAVE_CURRENT_DATA) return;
    Object.assign(this.#canvas, { width, height });
    this.#canvas.getContext('2d')?.drawImage(video, 0, 0, width, height);
    Object.assign(this.#canvas.style, {
      position: 'absolute', pointerEvents: 'none', objectFit: getComputedStyle(video).objectFit,
      left: `${video.offsetLeft}px`, top: `${video.offsetTop}px`,
      width: `${video.offsetWidth}px`, height: `${video.offsetHeight}px`,
    });
    video.after(this.#canvas);
  }

  drop() {
    this.#canvas.remove();
  }
}
