// The shadow tree of `<headwater-player>`, and what its buttons and keys do. `centre.js` and `bar.js` draw them.
import { Bar } from './bar.js';
import { Centre } from './centre.js';
import { attachShadow, create, setText } from './dom.js';
import { Fading } from './fading.js';
import { Fullscreen } from './fullscreen.js';
import { onKey } from './keys.js';
import { Shape } from './shape.js';
import { SHAPE_STYLE } from './shape-style.js';
import { STYLE, UNSIZED_STYLE } from './style.js';
import { PLAYER_TEXTS } from './texts.js';

/** @import { Player } from './player.js' */
/** @import { PlayerTexts, Translate } from './texts.js' */

/** @typedef {HTMLElement & {play(): void, quality: string, language: string | null}} Host */

/** Minimum interval between requests for the list of qualities. */
const QUALITIES_MS = 2000;
/** The height of the bar's buttons, and with a time bar above them. */
const BAR_PX = { buttons: 48, withTime: 72 };

export class Controls {
  video = create('video', { part: 'video', playsinline: '' });
  /** @type {Player | null} */
  player = null;
  /** Whether the viewer has muted or unmuted. */
  hasChosenAudio = false;
  shape;
  fullscreen;
  #host;
  /** @type {Partial<PlayerTexts>} */
  #texts = {};
  #frame = create('div', { class: 'frame', role: 'group', tabindex: '-1' });
  /** Tells screen readers what a key has done. */
  #announcement = create('p', { class: 'unseen', 'aria-live': 'polite' });
  #centre;
  #bar;
  #fading;
  #listedAt = -Infinity;

  /** @type {Translate} */
  text = (key, values = {}) =>
    (this.#texts[key] ?? PLAYER_TEXTS[key]).replace(/\{(\w+)\}/g, (whole, name) => String(values[name] ?? whole));

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
    this.shape = new Shape(host, this.video, UNSIZED_STYLE);
    this.fullscreen = new Fullscreen(host, this.video, () => this.#show());
    this.#centre = new Centre(this);
    this.#bar = new Bar(this, host);
    this.#fading = new Fading(this.#frame, {
      mayFade: () => this.player?.state === 'playing',
      onChange: () => this.#show(),
      onInput: () => this.#refreshQualities(),
    });
    const screen = create('div', { class: 'screen' }, this.video);
    const overlay = create('slot', { name: 'overlay' });
    const controls = create('div', { class: 'safe' }, overlay, ...this.#centre.elements, this.#bar.element);
    this.#frame.append(screen, controls, this.#announcement);
    attachShadow(host, SHAPE_STYLE + STYLE).append(this.shape.element, this.shape.given, this.#frame);
    this.#listen();
    this.#show();
  }

  #listen() {
    const frame = this.#frame;
    this.video.addEventListener('dblclick', () => {
      if (!this.#fading.isByTouch) this.toggleFullscreen();
    });
    this.video.addEventListener('resize', () => this.fullscreen.turnScreen());
    frame.addEventListener('keydown', (event) => {
      const isForPage = /** @type {Element} */ (event.target).getRootNode() !== this.#host.shadowRoot;
      if (!isForPage && this.#host.getAttribute('controls') !== 'none') onKey(this, event);
    });
    for (const type of ['volumechange', 'enterpictureinpicture', 'leavepictureinpicture'])
      frame.addEventListener(type, () => this.#show(), { capture: true });
  }

  /** @param {Player | null} player */
  attach(player) {
    this.player = player;
    this.#bar.qualities = null;
    this.#bar.extras.replaceChildren();
    if (player) this.#follow(player);
    this.#fading.wake();
    this.#show();
  }

  /** @param {Player} player */
  #follow(player) {
    player.addEventListener('state', () => {
      this.#show();
      // A short stall must not put buttons under a finger that means to bring them back.
      if (!this.#fading.isFaded || !['playing', 'buffering'].includes(player.state)) this.#fading.wake();
    });
    for (const type of ['time', 'ad', 'language', 'captions', 'angle', 'replay'])
      player.addEventListener(type, () => this.#show());
    player.addEventListener('quality', ({ detail }) => {
      this.#bar.qualities = detail;
      this.#show();
    });
    player.addEventListener('error', ({ detail }) => this.#centre.showNotice(detail));
  }

  /** Those that replace the English ones. */
  get texts() {
    return this.#texts;
  }

  set texts(texts) {
    this.#texts = texts;
    this.#show();
  }

  /** The element whose audio the viewer hears. */
  get audible() {
    return this.player?.ad?.video ?? this.video;
  }

  get sports() {
    return this.player?.sports;
  }

  get isOver() {
    return Boolean(this.player?.recorded) && this.player?.state === 'ended';
  }

  get isStopped() {
    return !this.player?.running || this.player.state === 'paused' || this.isOver;
  }

  get isInPicture() {
    return this.#host.shadowRoot?.pictureInPictureElement === this.video;
  }

  togglePlay() {
    if (this.isStopped) this.#host.play();
    else this.player?.pause();
  }

  toggleMute() {
    this.hasChosenAudio = true;
    this.audible.muted = !this.audible.muted;
    if (!this.#bar.mute.matches(':focus'))
      setText(this.#announcement, this.text(this.audible.muted ? 'muted' : 'unmuted'));
  }

  /** @param {number} volume from 0 to 1 */
  setVolume(volume) {
    Object.assign(this.audible, { volume: Math.max(0, Math.min(volume, 1)), muted: false });
  }

  toggleFullscreen() {
    this.fullscreen.toggle();
  }

  togglePictureInPicture() {
    if (this.#bar.pip.hidden) return;
    const change = this.isInPicture ? document.exitPictureInPicture() : this.video.requestPictureInPicture();
    change.catch((error) => console.warn('no picture in picture:', error.message));
  }

  /**
   * Moves in time, and returns whether the player can.
   * @param {number} seconds
   */
  skip(seconds) {
    const { player } = this;
    const { time } = this.#bar;
    const range = player?.seekable;
    if (!player || !range || player.ad) return false;
    const from = player.live ? range.end : (player.position ?? range.start);
    player.seek(from + seconds * 1000);
    time.show(player, true);
    if (!time.slider.matches(':focus')) setText(this.#announcement, time.description);
    return true;
  }

  #refreshQualities() {
    if (performance.now() - this.#listedAt < QUALITIES_MS) return;
    this.#listedAt = performance.now();
    this.player?.refreshQualities();
  }

  #show() {
    const focused = this.#host.shadowRoot?.activeElement;
    const { toggle, extras, time } = this.#bar;
    this.#frame.setAttribute('aria-label', this.text('player'));
    this.#frame.classList.toggle('faded', this.#fading.isFaded);
    this.#frame.classList.toggle('full', this.fullscreen.isOn);
    this.video.setAttribute('aria-label', this.text(this.player?.recorded ? 'recording' : 'video'));
    this.#centre.show();
    this.#bar.show();
    this.sports?.menus.show(this.#host, extras, this.text);
    const isBarShown = !this.#fading.isFaded && this.#host.getAttribute('controls') !== 'none';
    const barPx = time.slider.hidden ? BAR_PX.buttons : BAR_PX.withTime;
    this.sports?.captions.keepAbove(isBarShown ? barPx : 0);
    // A control that disappears would drop the keyboard's focus.
    if (focused?.closest('[hidden]')) (toggle.hidden ? this.#frame : toggle).focus();
  }
}
