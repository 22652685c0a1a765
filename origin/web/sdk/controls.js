// What `<headwater-player>` shows over its video: messages and controls.
import { STYLE } from './style.js';

/** @import { PlayerError } from './errors.js' */
/** @import { Player } from './player.js' */
/** @import { Quality } from './types.js' */

const ICONS = {
  play: 'M8 5v14l11-7z',
  pause: 'M6 5h4v14H6zM14 5h4v14h-4z',
  loud: 'M3 9h4l5-4v14l-5-4H3zM14.5 8.5a4.5 4.5 0 0 1 0 7zM16 4.5a8.3 8.3 0 0 1 0 15v-2.2a6.3 6.3 0 0 0 0-10.6z',
  muted: 'M3 9h4l5-4v14l-5-4H3zM16 8.6l2 2 2-2 1.4 1.4-2 2 2 2-1.4 1.4-2-2-2 2-1.4-1.4 2-2-2-2z',
  full: 'M4 4h6v2H6v4H4zM14 4h6v6h-2V6h-4zM4 14h2v4h4v2H4zM18 14h2v6h-6v-2h4z',
};
const REASONS = { highest: '', connection: ', limited by your connection', chosen: ', switching' };
/** The controls fade after this long without input. */
const IDLE_MS = 2500;
const NOTICE_MS = 8000;
/** Minimum interval between requests for the list of qualities. */
const QUALITIES_MS = 2000;

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {Record<string, string>} attributes
 * @param {(Node | string)[]} children
 */
function create(name, attributes = {}, ...children) {
  const created = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) created.setAttribute(key, value);
  created.append(...children);
  return created;
}

/** @param {keyof typeof ICONS} name */
function icon(name) {
  const [svg, path] = ['svg', 'path'].map((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));
  svg.setAttribute('viewBox', '0 0 24 24');
  svg.setAttribute('aria-hidden', 'true');
  path.setAttribute('d', ICONS[name]);
  svg.append(path);
  return svg;
}

/**
 * @param {HTMLButtonElement} button
 * @param {string} label
 * @param {keyof typeof ICONS} name
 */
function labelButton(button, label, name) {
  if (button.title === label) return;
  Object.assign(button, { title: label, ariaLabel: label });
  button.replaceChildren(icon(name));
}

export class Controls {
  video = create('video', { part: 'video', playsinline: '', 'aria-label': 'Live video' });
  #host;
  /** @type {Player | null} */
  #player = null;
  #message = create('p', { class: 'message', role: 'status' });
  #notice = create('p', { class: 'notice', role: 'status' });
  #start = create('button', { class: 'start', type: 'button' });
  #pay = create('a', { class: 'pay', part: 'pay', target: '_blank', rel: 'noopener' }, 'Continue watching');
  #centre = create('div', { class: 'centre' }, this.#start, this.#message, this.#pay);
  #advert = create('a', { class: 'advert', target: '_blank', rel: 'noopener sponsored' });
  #unmute = create('button', { class: 'unmute', type: 'button' }, icon('muted'), 'Turn audio on');
  #toggle = create('button', { type: 'button' });
  #mute = create('button', { type: 'button' });
  #volume = create('input', { type: 'range', min: '0', max: '1', step: '0.05', 'aria-label': 'Volume' });
  #latency = create('span', { class: 'latency', title: 'Latency' });
  #quality = create('select', { 'aria-label': 'Quality', hidden: '' });
  #full = create('button', { type: 'button' });
  #bar = create(
    'div',
    { class: 'bar', part: 'controls' },
    this.#toggle,
    this.#mute,
    this.#volume,
    this.#latency,
    this.#quality,
    this.#full,
  );
  #timers = { idle: 0, notice: 0 };
  #listedAt = -Infinity;
  #hasChosenAudio = false;

  /** @param {HTMLElement & {play(): void, quality: string}} host */
  constructor(host) {
    this.#host = host;
    const root = host.attachShadow({ mode: 'open' });
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(STYLE);
    root.adoptedStyleSheets = [sheet];
    root.append(this.video, this.#centre, this.#advert, this.#notice, this.#unmute, this.#bar);
    labelButton(this.#start, 'Start playing', 'play');
    labelButton(this.#full, 'Full screen', 'full');
    this.#start.addEventListener('click', () => {
      host.play();
      this.#toggle.focus();
    });
    this.#toggle.addEventListener('click', () => this.togglePlay());
    for (const button of [this.#mute, this.#unmute]) button.addEventListener('click', () => this.toggleMute());
    this.#full.addEventListener('click', () => this.toggleFullscreen());
    this.video.addEventListener('dblclick', () => this.toggleFullscreen());
    this.#volume.addEventListener('input', () =>
      Object.assign(this.audible, { volume: this.#volume.valueAsNumber, muted: false }),
    );
    this.#quality.addEventListener('change', () => {
      host.quality = this.#quality.value;
    });
    root.addEventListener('volumechange', () => this.#show(), { capture: true });
    for (const type of ['pointermove', 'pointerdown', 'focusin']) host.addEventListener(type, () => this.#wake());
    this.#show();
  }

  /** @param {Player} player */
  attach(player) {
    this.#player = player;
    /**
     * @template T
     * @param {string} type
     * @param {(detail: T) => void} listener
     */
    const on = (type, listener) =>
      player.addEventListener(type, (event) => listener(/** @type {CustomEvent<T>} */ (event).detail));
    on('state', () => {
      this.#show();
      this.#wake();
    });
    for (const type of ['latency', 'ad']) on(type, () => this.#show());
    on('quality', this.#showQualities.bind(this));
    on('error', this.#showNotice.bind(this));
    this.#wake();
    this.#show();
  }

  /** The element whose audio the viewer hears. */
  get audible() {
    return this.#player?.ad?.video ?? this.video;
  }

  get #isStopped() {
    return !this.#player?.running || this.#player.state === 'paused';
  }

  togglePlay() {
    if (this.#isStopped) this.#host.play();
    else this.#player?.pause();
  }

  toggleMute() {
    this.#hasChosenAudio = true;
    this.audible.muted = !this.audible.muted;
  }

  toggleFullscreen() {
    if (this.#host.matches(':fullscreen')) document.exitFullscreen();
    else if (document.fullscreenEnabled) this.#host.requestFullscreen();
    else this.video.webkitEnterFullscreen?.();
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
    const { state = 'idle', message = '', error = null, latency = null, stats = null, ad = null } = this.#player ?? {};
    const { muted, volume } = this.audible;
    Object.assign(this.#pay, { hidden: state !== 'locked' || !error?.url, href: error?.url ?? '' });
    Object.assign(this.#advert, { hidden: !ad, textContent: ad?.link ? 'Ad · Learn more' : 'Ad' });
    if (ad?.link) this.#advert.href = ad.link;
    else this.#advert.removeAttribute('href');
    const isAudioOnly = state === 'playing' && Boolean(stats?.audioCodec) && !stats?.codec;
    const text = (!ad && (isAudioOnly ? 'Audio only' : message)) || '';
    const reason = error?.fatal && !['token-required', 'token-expired'].includes(error.code) ? error.reason : '';
    if (this.#message.textContent !== text + reason)
      this.#message.replaceChildren(text, ...(reason ? [create('small', {}, reason)] : []));
    // Most interruptions are over before a message would help.
    this.#message.classList.toggle('late', !error && ['connecting', 'reconnecting', 'buffering'].includes(state));
    this.#centre.classList.toggle('locked', state === 'locked');
    this.#start.hidden = !['idle', 'paused'].includes(state);
    this.#unmute.hidden = !muted || this.#hasChosenAudio || state !== 'playing' || !stats?.audioCodec;
    labelButton(this.#toggle, this.#isStopped ? 'Play' : 'Pause', this.#isStopped ? 'play' : 'pause');
    labelButton(this.#mute, muted ? 'Unmute' : 'Mute', muted ? 'muted' : 'loud');
    this.#volume.value = String(muted ? 0 : volume);
    const behind = latency === null || latency < 10 ? '' : ` · ${(latency / 1000).toFixed(latency < 1000 ? 2 : 1)} s`;
    this.#latency.textContent = state === 'playing' ? `Live${behind}` : '';
  }

  /** @param {{height: number, reason: keyof typeof REASONS, qualities: Quality[]}} quality */
  #showQualities({ height, reason, qualities }) {
    const chosen = this.#player?.quality ?? 'auto';
    const automatic = chosen === 'auto' && height ? `Auto: ${height}p${REASONS[reason]}` : 'Auto';
    const values = [...new Set(['auto', ...qualities.map((one) => `${one.height}p`), chosen])];
    // Options are kept where possible: the viewer may have the menu open.
    if (values.join() !== [...this.#quality.options].map(({ value }) => value).join()) {
      this.#quality.replaceChildren(...values.map((value) => new Option(value, value)));
    }
    this.#quality.options[0].text = automatic;
    this.#quality.value = chosen;
    this.#quality.hidden = qualities.length === 0;
  }

  /** @param {PlayerError} error */
  #showNotice(error) {
    // Other errors are the state's message.
    if (error === this.#player?.error) return;
    this.#notice.textContent = error.message;
    clearTimeout(this.#timers.notice);
    this.#timers.notice = setTimeout(() => {
      this.#notice.textContent = '';
    }, NOTICE_MS);
  }
}
