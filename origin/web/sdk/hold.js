// Freeze frame: keeps a video's last frame visible while the player reconnects.

/**
 * Lays `element` over `video`, and over whatever covers that already.
 * @param {HTMLVideoElement} video
 * @param {HTMLElement} element
 */
export function cover(video, element) {
  element.className = 'held';
  fit(video, element);
  let top = /** @type {Element} */ (video);
  // A held frame belongs below an ad or a slate.
  while (element.localName !== 'canvas' && top.nextElementSibling?.className === 'held') top = top.nextElementSibling;
  top.after(element);
}

/**
 * Gives `element` the place and size of `video`.
 * @param {HTMLVideoElement} video
 * @param {HTMLElement} element
 */
export function fit(video, element) {
  Object.assign(element.style, {
    position: 'absolute',
    pointerEvents: 'none',
    objectFit: getComputedStyle(video).objectFit,
    background: '#05080a',
    left: `${video.offsetLeft}px`,
    top: `${video.offsetTop}px`,
    width: `${video.offsetWidth}px`,
    height: `${video.offsetHeight}px`,
  });
}

export class Hold {
  #video;
  #canvas = document.createElement('canvas');

  /** @param {HTMLVideoElement} video */
  constructor(video) {
    this.#video = video;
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
    cover(video, this.#canvas);
  }

  drop() {
    this.#canvas.remove();
  }
}
