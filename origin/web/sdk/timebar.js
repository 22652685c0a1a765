// The time bar of `<headwater-player>`: over a live stream's past, or over a recording.
import { create, setText } from './dom.js';

/** @import { Player } from './player.js' */
/** @import { Translate } from './texts.js' */

/** A shorter past is not worth a bar. */
const PAST_MIN_MS = 10_000;

/** @param {number} seconds */
const hoursMinutesSeconds = (seconds) => [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60, seconds % 60];

/** Such as `1:05`. @param {number} seconds */
function clockOf(seconds) {
  const digits = hoursMinutesSeconds(seconds).map((count) => String(count).padStart(2, '0'));
  return digits.join(':').replace(/^(00:)?0?/, '');
}

/**
 * Such as `1 minute 5 seconds`, in the page's language.
 * @param {number} seconds
 * @param {Element} host
 */
function spoken(seconds, host) {
  const tag = /^[a-z]{2,3}\b/i.exec(host.closest('[lang]')?.getAttribute('lang') ?? '')?.[0] ?? 'en';
  const counts = hoursMinutesSeconds(seconds);
  const words = ['hour', 'minute', 'second'].flatMap((unit, at) => {
    const isSpoken = counts[at] || (unit === 'second' && seconds === 0);
    return isSpoken ? [counts[at].toLocaleString(tag, { style: 'unit', unit, unitDisplay: 'long' })] : [];
  });
  return words.join(' ');
}

export class TimeBar {
  slider = create('input', { class: 'time', part: 'time', type: 'range', step: '1', hidden: '' });
  clock = create('span', { class: 'clock', 'aria-hidden': 'true' });
  /** @type {Player | null} */
  #player = null;
  #host;
  #text;
  #isDragging = false;

  /**
   * @param {HTMLElement} host
   * @param {Translate} text
   */
  constructor(host, text) {
    this.#host = host;
    this.#text = text;
    this.slider.addEventListener('input', () => {
      this.#isDragging = true;
      this.show(this.#player);
    });
    this.slider.addEventListener('change', () => {
      const range = this.#player?.seekable;
      this.#isDragging = false;
      if (this.#player && range) {
        const zero = this.#player.recorded ? range.start : range.end;
        this.#player.seek(zero + this.slider.valueAsNumber * 1000);
      }
      this.show(this.#player, true);
    });
    // A drag that ends where it began fires no `change`.
    const endDrag = () => {
      this.#isDragging = false;
    };
    for (const type of ['pointerup', 'pointercancel', 'blur'])
      this.slider.addEventListener(type, () => setTimeout(endDrag));
  }

  /** The position in words. */
  get description() {
    const { valueAsNumber: value, max } = this.slider;
    const time = spoken(Math.abs(value), this.#host);
    if (this.#player?.recorded) return this.#text('elapsed', { time, length: spoken(Number(max), this.#host) });
    return value === 0 ? this.#text('live') : this.#text('behind', { time });
  }

  /**
   * A recording counts from its start, and a live stream back from now.
   * @param {Player | null} player
   * @param {boolean} hasMoved by the viewer. A screen reader announces each change of the focused slider.
   */
  show(player, hasMoved = false) {
    const { slider } = this;
    const range = player?.seekable;
    this.#player = player;
    slider.hidden = !player || !range || (player.live && range.end - range.start < PAST_MIN_MS);
    if (!player || !range || slider.hidden) {
      setText(this.clock, '');
      return;
    }
    const { recorded, live, position } = player;
    const length = Math.round((range.end - range.start) / 1000);
    if (!this.#isDragging) {
      const zero = recorded ? range.start : range.end;
      const seconds = live ? 0 : ((position ?? range.start) - zero) / 1000;
      Object.assign(slider, { min: recorded ? 0 : -length, max: recorded ? length : 0, value: Math.round(seconds) });
    }
    const { valueAsNumber: value, min } = slider;
    slider.style.setProperty('--played', `${(100 * (value - Number(min))) / (length || 1)}%`);
    const behind = value === 0 ? '' : `−${clockOf(-value)}`;
    setText(this.clock, recorded ? `${clockOf(value)} / ${clockOf(length)}` : behind);
    slider.setAttribute('aria-label', this.#text('time'));
    const isQuiet = slider.matches(':focus') && !hasMoved && !this.#isDragging && !live;
    const key = `${value} ${recorded && length} ${this.#text('live')}`;
    if (isQuiet || slider.dataset.described === key) return;
    slider.dataset.described = key;
    slider.setAttribute('aria-valuetext', this.description);
  }
}
