// What `<headwater-player>` shows over its video: messages and controls.
import { attachShadow, create, fillSelect, icon, labelButton, setText } from './dom.js';
import { onKey } from './keys.js';
import { nameOfLanguage } from './language.js';
import { STYLE } from './style.js';
import { PLAYER_TEXTS } from './texts.js';
import { TimeBar } from './timebar.js';

/** @import { PlayerError } from './errors.js' */
/** @import { Player } from './player.js' */
/** @import { PlayerTexts, Translate } from './texts.js' */
/** @import { PlayerEvents } from './types.js' */

const ICONS = {
  play: 'M8 5v14l11-7z',
  pause: 'M6 5h4v14H6zM14 5h4v14h-4z',
  replay: 'M12 5V1L7 6l5 5V7a6 6 0 1 1-6 6H4a8 8 0 1 0 8-8z',
  loud: 'M3 9h4l5-4v14l-5-4H3zM14.5 8.5a4.5 4.5 0 0 1 0 7zM16 4.5a8.3 8.3 0 0 1 0 15v-2.2a6.3 6.3 0 0 0 0-10.6z',
  muted: 'M3 9h4l5-4v14l-5-4H3zM16 8.6l2 2 2-2 1.4 1.4-2 2 2 2-1.4 1.4-2-2-2 2-1.4-1.4 2-2-2-2z',
  pip: 'M2 4h20v16H2zM4 6v12h16V6zM11 11h7v5h-7z',
  full: 'M4 4h6v2H6v4H4zM14 4h6v6h-2V6h-4zM4 14h2v4h4v2H4zM18 14h2v6h-6v-2h4z',
};
/** The controls fade after this long without input. */
const IDLE_MS = 2500;
const NOTICE_MS = 8000;
/** Minimum interval between requests for the list of qualities. */
const QUALITIES_MS = 2000;
/** The fatal errors whose message says all that a viewer can act on. */
const WITHOUT_REASON = ['token-required', 'token-expired', 'no-recording'];

/** @param {string} name */
const button = (name) => create('button', { class: name, type: 'button' });

/** @param {number} milliseconds */
function formatLatency(milliseconds) {
  const decimals = milliseconds < 1000 ? 2 : 1;
  return `${(milliseconds / 1000).toFixed(decimals)} s`;
}

export class Controls {
  video = create('video', { part: 'video', playsinline: '' });
  #host;
  /** @type {Player | null} */
  #player = null;
  /** @type {Partial<PlayerTexts>} */
  #texts = {};
  #frame = create('div', { class: 'frame', role: 'group', tabindex: '-1' });
  #message = create('p', { class: 'message', role: 'status' });
  #notice = create('p', { class: 'notice', role: 'status' });
  /** Tells screen readers what a key has done. */
  #announcement = create('p', { class: 'unseen', 'aria-live': 'polite' });
  #start = button('start');
  #pay = create('a', { class: 'pay', part: 'pay', target: '_blank', rel: 'noopener' });
  #centre = create('div', { class: 'centre' }, this.#start, this.#message, this.#pay);
  #advert = create('a', { class: 'advert', target: '_blank', rel: 'noopener sponsored' });
  #unmute = button('unmute');
  #toggle = button('toggle');
  #mute = button('mute');
  #volume = create('input', { class: 'volume', type: 'range', min: '0', max: '1', step: '0.05' });
  #latency = create('span', { class: 'latency' });
  #goLive = button('live');
  #language = create('select', { class: 'language', hidden: '' });
  #quality = create('select', { class: 'quality', hidden: '' });
  #extras = create('span', { class: 'extras' });
  #pip = button('pip');
  #full = button('full');
  #bar = create('div', { class: 'bar', part: 'controls' });
  #time;
  /** @type {PlayerEvents['quality'] | null} */
  #qualities = null;
  #timers = { idle: 0, notice: 0 };
  #listedAt = -Infinity;
  #hasChosenAudio = false;

  /** @param {HTMLElement & {play(): void, quality: string, language: string | null}} host */
  constructor(host) {
    this.#host = host;
    this.#time = new TimeBar(host, this.#text);
    const { slider, clock } = this.#time;
    const gap = create('span', { class: 'gap' });
    this.#unmute.append(icon(ICONS.muted), create('span'));
    this.#bar.append(this.#toggle, this.#mute, this.#volume, slider, this.#latency, clock, this.#goLive, gap);
    this.#bar.append(this.#extras, this.#language, this.#quality, this.#pip, this.#full);
    this.#frame.append(
      this.video,
      this.#centre,
      this.#advert,
      this.#notice,
      this.#unmute,
      this.#bar,
      this.#announcement,
    );
    attachShadow(host, STYLE).append(this.#frame);
    this.#listen();
    this.#show();
  }

  #listen() {
    const host = this.#host;
    const frame = this.#frame;
    for (const one of [this.#start, this.#toggle]) one.addEventListener('click', () => this.togglePlay());
    for (const one of [this.#mute, this.#unmute]) one.addEventListener('click', () => this.toggleMute());
    this.#advert.addEventListener('click', () => {
      if (this.#advert.href) this.#player?.reportAdClick();
    });
    this.#goLive.addEventListener('click', () => this.skip(Infinity));
    this.#pip.addEventListener('click', () => this.togglePictureInPicture());
    this.#full.addEventListener('click', () => this.toggleFullscreen());
    this.video.addEventListener('dblclick', () => this.toggleFullscreen());
    this.#volume.addEventListener('input', () => this.setVolume(this.#volume.valueAsNumber));
    this.#quality.addEventListener('change', () => {
      host.quality = this.#quality.value;
    });
    this.#language.addEventListener('change', () => {
      host.language = this.#language.value;
    });
    frame.addEventListener('keydown', (event) => {
      if (host.getAttribute('controls') !== 'none') onKey(this, event);
    });
    for (const type of ['volumechange', 'enterpictureinpicture', 'leavepictureinpicture'])
      frame.addEventListener(type, () => this.#show(), { capture: true });
    host.addEventListener('fullscreenchange', () => this.#show());
    for (const type of ['pointermove', 'pointerdown', 'focusin', 'keydown'])
      host.addEventListener(type, () => this.#wake());
  }

  /** @param {Player} player */
  attach(player) {
    this.#player = player;
    this.#qualities = null;
    this.#extras.replaceChildren();
    player.addEventListener('state', () => {
      this.#show();
      this.#wake();
    });
    for (const type of ['time', 'ad', 'language', 'captions', 'angle', 'replay'])
      player.addEventListener(type, () => this.#show());
    player.addEventListener('quality', ({ detail }) => {
      this.#qualities = detail;
      this.#show();
    });
    player.addEventListener('error', ({ detail }) => this.#showNotice(detail));
    this.#wake();
    this.#show();
  }

  /** Those that replace the English ones. */
  get texts() {
    return this.#texts;
  }

  set texts(texts) {
    this.#texts = texts;
    this.#show();
  }

  /** @type {Translate} */
  #text = (key, values = {}) =>
    (this.#texts[key] ?? PLAYER_TEXTS[key]).replace(/\{(\w+)\}/g, (whole, name) => String(values[name] ?? whole));

  /** The element whose audio the viewer hears. */
  get audible() {
    return this.#player?.ad?.video ?? this.video;
  }

  get sports() {
    return this.#player?.sports;
  }

  get #isOver() {
    return Boolean(this.#player?.recorded) && this.#player?.state === 'ended';
  }

  get #isStopped() {
    return !this.#player?.running || this.#player.state === 'paused' || this.#isOver;
  }

  togglePlay() {
    if (this.#isStopped) this.#host.play();
    else this.#player?.pause();
  }

  toggleMute() {
    this.#hasChosenAudio = true;
    this.audible.muted = !this.audible.muted;
    if (!this.#mute.matches(':focus'))
      setText(this.#announcement, this.#text(this.audible.muted ? 'muted' : 'unmuted'));
  }

  /** @param {number} volume from 0 to 1 */
  setVolume(volume) {
    Object.assign(this.audible, { volume: Math.max(0, Math.min(volume, 1)), muted: false });
  }

  toggleFullscreen() {
    if (this.#host.matches(':fullscreen')) document.exitFullscreen();
    else if (document.fullscreenEnabled) this.#host.requestFullscreen();
    else this.video.webkitEnterFullscreen?.();
  }

  get #isInPicture() {
    return this.#host.shadowRoot?.pictureInPictureElement === this.video;
  }

  togglePictureInPicture() {
    if (this.#pip.hidden) return;
    const change = this.#isInPicture ? document.exitPictureInPicture() : this.video.requestPictureInPicture();
    change.catch((error) => console.warn('no picture in picture:', error.message));
  }

  /**
   * Moves in time, and returns whether the player can.
   * @param {number} seconds
   */
  skip(seconds) {
    const player = this.#player;
    const range = player?.seekable;
    if (!player || !range || player.ad) return false;
    const from = player.live ? range.end : (player.position ?? range.start);
    player.seek(from + seconds * 1000);
    this.#time.show(player, true);
    if (!this.#time.slider.matches(':focus')) setText(this.#announcement, this.#time.description);
    return true;
  }

  #wake() {
    this.#bar.classList.remove('idle');
    clearTimeout(this.#timers.idle);
    this.#timers.idle = setTimeout(
      () => this.#bar.classList.toggle('idle', this.#player?.state === 'playing'),
      IDLE_MS,
    );
    if (performance.now() - this.#listedAt < QUALITIES_MS) return;
    this.#listedAt = performance.now();
    this.#player?.refreshQualities();
  }

  #show() {
    const focused = this.#host.shadowRoot?.activeElement;
    this.#frame.setAttribute('aria-label', this.#text('player'));
    this.video.setAttribute('aria-label', this.#text(this.#player?.recorded ? 'recording' : 'video'));
    this.#showCentre();
    this.#showBar();
    this.#showMenus();
    this.sports?.menus.show(this.#host, this.#extras, this.#text);
    // A control that disappears would drop the keyboard's focus.
    if (focused instanceof HTMLElement && focused.hidden) this.#toggle.focus();
  }

  #showCentre() {
    const { state = 'idle', message = '', error = null, stats = null, ad = null } = this.#player ?? {};
    Object.assign(this.#pay, { hidden: state !== 'locked' || !error?.url, href: error?.url ?? '' });
    setText(this.#pay, this.#text('pay'));
    this.#advert.hidden = !ad;
    setText(this.#advert, this.#text(ad?.link ? 'ad-link' : 'ad'));
    if (ad?.link) this.#advert.href = ad.link;
    else this.#advert.removeAttribute('href');
    const isAudioOnly = state === 'playing' && Boolean(stats?.audioCodec) && !stats?.codec;
    // An offer has the operator's own words.
    const key = /** @type {keyof PlayerTexts} */ (error?.message === message ? error.code : state);
    const translated = (message === PLAYER_TEXTS[key] && this.#texts[key]) || message;
    const stateText = isAudioOnly ? this.#text('audio-only') : translated;
    const text = ad ? '' : stateText || '';
    const reason = error?.fatal && !WITHOUT_REASON.includes(error.code) ? error.reason : '';
    if (this.#message.textContent !== text + reason)
      this.#message.replaceChildren(text, ...(reason ? [create('small', {}, reason)] : []));
    // Most interruptions are over before a message would help.
    this.#message.classList.toggle('late', !error && ['connecting', 'reconnecting', 'buffering'].includes(state));
    // Beside the start button, a plain message is only for screen readers.
    this.#message.classList.toggle('plain', !error);
    this.#centre.classList.toggle('locked', state === 'locked');
    const canStart = ['idle', 'paused'].includes(state) || this.#isOver;
    const hasPreloadFailed = state === 'idle' && message !== '';
    this.#start.hidden = !canStart || hasPreloadFailed;
    labelButton(this.#start, this.#text(this.#isOver ? 'replay' : 'start'), ICONS[this.#isOver ? 'replay' : 'play']);
    this.#unmute.hidden = !this.audible.muted || this.#hasChosenAudio || state !== 'playing' || !stats?.audioCodec;
    setText(this.#unmute.children[1], this.#text('audio-on'));
  }

  #showBar() {
    const { state = 'idle', latency = null, live = true, recorded = false } = this.#player ?? {};
    const { muted, volume } = this.audible;
    const text = this.#text;
    labelButton(this.#toggle, text(this.#isStopped ? 'play' : 'pause'), this.#isStopped ? ICONS.play : ICONS.pause);
    labelButton(this.#mute, text(muted ? 'unmute' : 'mute'), muted ? ICONS.muted : ICONS.loud);
    labelButton(this.#pip, text(this.#isInPicture ? 'leave-pip' : 'pip'), ICONS.pip);
    labelButton(this.#full, text(this.#host.matches(':fullscreen') ? 'leave-fullscreen' : 'fullscreen'), ICONS.full);
    // The button stays as it is while the player changes its source.
    if (state === 'playing' || state === 'idle')
      this.#pip.hidden = !document.pictureInPictureEnabled || this.video.videoWidth === 0;
    const level = muted ? 0 : volume;
    this.#volume.value = String(level);
    this.#volume.setAttribute('aria-label', text('volume'));
    this.#volume.setAttribute('aria-valuetext', `${Math.round(level * 100)}%`);
    const behind = latency === null || latency < 10 ? '' : ` · ${formatLatency(latency)}`;
    this.#latency.title = text('latency');
    setText(this.#latency, state === 'playing' && live ? text('live') + behind : '');
    this.#goLive.hidden = live || recorded;
    setText(this.#goLive, text('go-live'));
    this.#time.show(this.#player);
  }

  #showMenus() {
    const { quality: chosen = 'auto', languages = [], language = null, live = true } = this.#player ?? {};
    const { height = 0, reason = 'highest', qualities = [] } = this.#qualities ?? {};
    const automatic = chosen === 'auto' && height ? this.#text(`auto-${reason}`, { height }) : this.#text('auto');
    const values = [...new Set(['auto', ...qualities.map((one) => `${one.height}p`), chosen])];
    fillSelect(
      this.#quality,
      values.map((value) => [value, value === 'auto' ? automatic : value]),
      chosen,
    );
    this.#quality.hidden = qualities.length < (chosen === 'auto' ? 2 : 1) || !live;
    this.#quality.setAttribute('aria-label', this.#text('quality'));
    this.#language.hidden = languages.length < 2;
    this.#language.setAttribute('aria-label', this.#text('language'));
    if (this.#language.hidden) return;
    fillSelect(
      this.#language,
      languages.map((tag) => [tag, nameOfLanguage(tag)]),
      language ?? '',
    );
    for (const option of this.#language.options) option.lang = option.value;
  }

  /** @param {PlayerError} error */
  #showNotice(error) {
    // Other errors are the state's message.
    if (error === this.#player?.error) return;
    this.#notice.textContent = this.#text(error.code);
    clearTimeout(this.#timers.notice);
    this.#timers.notice = setTimeout(() => {
      this.#notice.textContent = '';
    }, NOTICE_MS);
  }
}
