// A video element that plays a fake peer connection's stream, or a fake media source.
import { FakeElement } from './element.mjs';
import { sourceAt, timeRanges } from './media-source.mjs';

const FRAME_MS = 100;
const SIZE = { width: 640, height: 360 };

export class FakeVideo extends FakeElement {
  HAVE_NOTHING = 0;
  HAVE_CURRENT_DATA = 2;
  HAVE_FUTURE_DATA = 3;

  readyState = this.HAVE_NOTHING;
  videoWidth = 0;
  videoHeight = 0;
  currentTime = 0;
  playbackRate = 1;
  volume = 1;
  muted = false;
  paused = true;
  seeking = false;
  ended = false;
  /** When each frame was shown, from any source. */
  frameTimes = [];
  #stream = null;
  #source = null;
  #shownFrame = null;
  #frameCallbacks = [];
  #timer;

  constructor() {
    super('video');
  }

  get src() {
    return this.getAttribute('src') ?? '';
  }

  set src(url) {
    this.setAttribute('src', url);
    this.load();
  }

  get srcObject() {
    return this.#stream;
  }

  set srcObject(stream) {
    this.#stream = stream;
    this.load();
  }

  get buffered() {
    return timeRanges(this.#source?.ranges ?? []);
  }

  /** It has no HLS of its own. */
  canPlayType() {
    return '';
  }

  load() {
    clearInterval(this.#timer);
    Object.assign(this, { readyState: this.HAVE_NOTHING, videoWidth: 0, videoHeight: 0, currentTime: 0 });
    Object.assign(this, { paused: true, ended: false });
    this.#source = this.#stream ? null : sourceAt(this.src);
    this.#source?.open();
    if (this.#stream) this.#timer = setInterval(() => this.#playStream(), FRAME_MS);
    if (this.#source) this.#timer = setInterval(() => this.#playSource(), FRAME_MS);
  }

  async play() {
    if (!this.paused) return;
    this.paused = false;
    this.#fire('play');
  }

  pause() {
    if (this.paused) return;
    this.paused = true;
    this.#fire('pause');
  }

  requestVideoFrameCallback(callback) {
    this.#frameCallbacks.push(callback);
  }

  getVideoPlaybackQuality() {
    return { totalVideoFrames: this.frameTimes.length, droppedVideoFrames: 0 };
  }

  #playStream() {
    const frame = this.#stream.getVideoTracks()[0]?.newestFrame;
    if (!frame || frame === this.#shownFrame || this.paused) return;
    this.#shownFrame = frame;
    this.#setReadyState(this.HAVE_FUTURE_DATA);
    this.#showFrame({ rtpTimestamp: frame.rtpTimestamp });
  }

  #playSource() {
    const { ranges, readyState, hasVideo } = this.#source;
    const range = ranges.find(({ start, end }) => start <= this.currentTime && this.currentTime < end);
    if (!range) {
      if (readyState === 'ended') this.#end();
      else this.#setReadyState(Math.min(this.readyState, this.HAVE_CURRENT_DATA));
      return;
    }
    this.#setReadyState(this.HAVE_FUTURE_DATA);
    if (this.paused) return;
    this.currentTime = Math.min(range.end, this.currentTime + (this.playbackRate * FRAME_MS) / 1000);
    if (hasVideo) this.#showFrame({ mediaTime: this.currentTime });
    this.#fire('timeupdate');
  }

  #setReadyState(readyState) {
    const before = this.readyState;
    if (readyState === before) return;
    this.readyState = readyState;
    if (before === this.HAVE_NOTHING) this.#fire('loadeddata');
    if (!this.paused) this.#fire(readyState === this.HAVE_FUTURE_DATA ? 'playing' : 'waiting');
  }

  #showFrame(metadata) {
    const now = performance.now();
    if (this.videoWidth === 0) {
      Object.assign(this, { videoWidth: SIZE.width, videoHeight: SIZE.height });
      this.#fire('resize');
    }
    this.frameTimes.push(now);
    const frame = { ...metadata, presentationTime: now, expectedDisplayTime: now };
    for (const callback of this.#frameCallbacks.splice(0)) callback(now, frame);
  }

  #end() {
    if (this.ended) return;
    this.ended = true;
    this.pause();
    this.#fire('ended');
  }

  #fire(type) {
    this.dispatchEvent(new Event(type));
  }
}
