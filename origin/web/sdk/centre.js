// What `<headwater-player>` says over its video: the large button, messages, the live badge, an offer and an ad's link.
import { create, icon, labelButton, newButton, setText } from './dom.js';
import { ICONS } from './icons.js';
import { PLAYER_TEXTS } from './texts.js';
import { isTouchDevice } from './touch.js';

/** @import { Controls } from './controls.js' */
/** @import { PlayerError } from './errors.js' */
/** @import { PlayerTexts } from './texts.js' */

const NOTICE_MS = 8000;
/** The fatal errors whose message says all that a viewer can act on. */
const WITHOUT_REASON = ['token-required', 'token-expired', 'no-recording'];
const BUSY_STATES = ['connecting', 'reconnecting', 'buffering'];

export class Centre {
  #message = create('p', { class: 'message', role: 'status' });
  #notice = create('p', { class: 'notice', role: 'status' });
  #start = newButton('start');
  #pay = create('a', { class: 'pay', part: 'pay', target: '_blank', rel: 'noopener' });
  #centre = create('div', { class: 'centre' }, this.#start, this.#message, this.#pay);
  #advert = create('a', { class: 'advert', target: '_blank', rel: 'noopener sponsored' });
  #badge = create('span', { class: 'badge', part: 'badge' });
  #goLive = create('button', { class: 'live', part: 'badge', type: 'button' }, create('span'));
  #unmute = newButton('unmute');
  elements = [this.#centre, this.#advert, this.#badge, this.#goLive, this.#notice, this.#unmute];
  #noticeTimer = 0;
  #controls;

  /** @param {Controls} controls */
  constructor(controls) {
    this.#controls = controls;
    this.#unmute.append(icon(ICONS.muted), create('span'));
    this.#start.addEventListener('click', () => controls.togglePlay());
    this.#unmute.addEventListener('click', () => controls.toggleMute());
    this.#goLive.addEventListener('click', () => controls.skip(Infinity));
    this.#advert.addEventListener('click', () => {
      if (this.#advert.href) controls.player?.reportAdClick();
    });
  }

  show() {
    const { player, text, audible, hasChosenAudio } = this.#controls;
    const { state = 'idle', error = null, stats = null, ad = null, live = true, recorded = false } = player ?? {};
    Object.assign(this.#pay, { hidden: state !== 'locked' || !error?.url, href: error?.url ?? '' });
    setText(this.#pay, text('pay'));
    this.#centre.classList.toggle('locked', state === 'locked');
    this.#advert.hidden = !ad;
    setText(this.#advert, text(ad?.link ? 'ad-link' : 'ad'));
    if (ad?.link) this.#advert.href = ad.link;
    else this.#advert.removeAttribute('href');
    this.#badge.hidden = !live || Boolean(ad) || !['playing', 'buffering'].includes(state);
    setText(this.#badge, text('live'));
    this.#goLive.hidden = live || recorded || Boolean(ad);
    setText(this.#goLive.children[0], text('go-live'));
    this.#unmute.hidden = !audible.muted || hasChosenAudio || state !== 'playing' || !stats?.audioCodec;
    setText(this.#unmute.children[1], text('audio-on'));
    this.#showMessage();
    this.#showButton();
  }

  #showMessage() {
    const { player, text, texts } = this.#controls;
    const { state = 'idle', message = '', error = null, stats = null, ad = null } = player ?? {};
    const isAudioOnly = state === 'playing' && Boolean(stats?.audioCodec) && !stats?.codec;
    // An offer has the operator's own words.
    const key = /** @type {keyof PlayerTexts} */ (error?.message === message ? error.code : state);
    const translated = (message === PLAYER_TEXTS[key] && texts[key]) || message;
    const stateText = isAudioOnly ? text('audio-only') : translated;
    const shown = ad ? '' : stateText || '';
    const reason = error?.fatal && !WITHOUT_REASON.includes(error.code) ? error.reason : '';
    if (this.#message.textContent !== shown + reason)
      this.#message.replaceChildren(shown, ...(reason ? [create('small', {}, reason)] : []));
    // Most interruptions are over before a message would help.
    this.#message.classList.toggle('late', !error && BUSY_STATES.includes(state));
    // Beside the start button, a plain message is only for screen readers.
    this.#message.classList.toggle('unseen', !error && state === 'paused');
  }

  /** By touch it is the only button for playing and pausing. */
  #showButton() {
    const { player, text, isOver } = this.#controls;
    const { state = 'idle', message = '' } = player ?? {};
    const isTouch = isTouchDevice();
    const pauses = isTouch && state === 'playing';
    const hasFailed = state === 'failed' || (state === 'idle' && message !== '');
    const starts = hasFailed ? isTouch : ['idle', 'paused'].includes(state) || isOver;
    this.#start.hidden = !player || !(starts || pauses);
    this.#start.classList.toggle('pauses', pauses);
    if (pauses) labelButton(this.#start, text('pause'), ICONS.pause);
    else if (isOver) labelButton(this.#start, text('replay'), ICONS.replay);
    else labelButton(this.#start, text('start'), ICONS.play);
  }

  /** @param {PlayerError} error */
  showNotice(error) {
    // The first kind is the state's message, and so is the second if it stops the stream.
    if (error === this.#controls.player?.error || error.code === 'blocked-by-policy') return;
    this.#notice.textContent = this.#controls.text(error.code);
    clearTimeout(this.#noticeTimer);
    this.#noticeTimer = setTimeout(() => {
      this.#notice.textContent = '';
    }, NOTICE_MS);
  }
}
