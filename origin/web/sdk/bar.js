// The bar of `<headwater-player>`. It shows no button that cannot work.
import { create, labelButton, newButton, setText } from './dom.js';
import { ICONS } from './icons.js';
import { nameOfLanguage } from './language.js';
import { Menu } from './menu.js';
import { TimeBar } from './timebar.js';
import { isTouchDevice } from './touch.js';

/** @import { Controls, Host } from './controls.js' */
/** @import { PlayerEvents } from './types.js' */

/** @param {number} milliseconds */
function formatLatency(milliseconds) {
  const decimals = milliseconds < 1000 ? 2 : 1;
  return `${(milliseconds / 1000).toFixed(decimals)} s`;
}

export class Bar {
  element = create('div', { class: 'bar', part: 'controls' });
  toggle = newButton('toggle');
  mute = newButton('mute');
  /** The place for the menus of captions and cameras. */
  extras = create('span', { class: 'extras' });
  pip = newButton('pip');
  time;
  /** @type {PlayerEvents['quality'] | null} */
  qualities = null;
  #volume = create('input', { class: 'volume', type: 'range', min: '0', max: '1', step: '0.05' });
  #latency = create('span', { class: 'latency' });
  #full = newButton('full');
  #language;
  #quality;
  #controls;

  /**
   * @param {Controls} controls
   * @param {Host} host
   */
  constructor(controls, host) {
    this.#controls = controls;
    this.time = new TimeBar(host, controls.text);
    this.#language = new Menu(ICONS.language, (language) => {
      host.language = language;
    });
    this.#quality = new Menu(ICONS.quality, (quality) => {
      host.quality = quality;
    });
    const { slider, clock } = this.time;
    const gap = create('span', { class: 'gap' });
    this.element.append(this.toggle, this.mute, this.#volume, slider, this.#latency, clock, gap);
    this.element.append(this.extras, this.#language.element, this.#quality.element, this.pip, this.#full);
    this.toggle.addEventListener('click', () => controls.togglePlay());
    this.mute.addEventListener('click', () => controls.toggleMute());
    this.pip.addEventListener('click', () => controls.togglePictureInPicture());
    this.#full.addEventListener('click', () => controls.toggleFullscreen());
    this.#volume.addEventListener('input', () => controls.setVolume(this.#volume.valueAsNumber));
  }

  show() {
    const { player, text, isStopped, isInPicture, fullscreen } = this.#controls;
    const { state = 'idle', latency = null, live = true } = player ?? {};
    this.toggle.hidden = !player || isTouchDevice();
    labelButton(this.toggle, text(isStopped ? 'play' : 'pause'), isStopped ? ICONS.play : ICONS.pause);
    labelButton(this.pip, text(isInPicture ? 'leave-pip' : 'pip'), ICONS.pip);
    this.pip.hidden = !this.#hasPictureInPicture;
    if (fullscreen.isOn) labelButton(this.#full, text('leave-fullscreen'), ICONS.leaveFull);
    else labelButton(this.#full, text('fullscreen'), ICONS.full);
    this.#full.hidden = !fullscreen.isPossible;
    const hasLatency = state === 'playing' && live && latency !== null && latency >= 10;
    setText(this.#latency, hasLatency ? `${text('latency')} ${formatLatency(latency)}` : '');
    this.time.show(player);
    this.#showAudio();
    this.#showMenus();
  }

  get #hasPictureInPicture() {
    const { player, video } = this.#controls;
    // An iPhone's home screen apps claim to have it.
    if (!document.pictureInPictureEnabled || navigator.standalone) return false;
    // The button stays as it is while the player changes its source.
    const isChanging = !this.pip.hidden && ['buffering', 'reconnecting'].includes(player?.state ?? '');
    return video.videoWidth > 0 || isChanging;
  }

  #showAudio() {
    const { player, text, audible } = this.#controls;
    const { codec, audioCodec } = player?.stats ?? {};
    const isSilent = player?.state === 'playing' && Boolean(codec) && !audioCodec && !player.ad;
    this.mute.hidden = isSilent;
    labelButton(this.mute, text(audible.muted ? 'unmute' : 'mute'), audible.muted ? ICONS.muted : ICONS.loud);
    // A phone has keys for the volume, and an iPhone ignores a page's.
    this.#volume.hidden = isSilent || isTouchDevice();
    const level = audible.muted ? 0 : audible.volume;
    this.#volume.value = String(level);
    this.#volume.setAttribute('aria-label', text('volume'));
    this.#volume.setAttribute('aria-valuetext', `${Math.round(level * 100)}%`);
  }

  #showMenus() {
    const { player, text } = this.#controls;
    const { quality: chosen = 'auto', languages = [], language = null, live = true } = player ?? {};
    const { height = 0, reason = 'highest', qualities = [] } = this.qualities ?? {};
    const automatic = chosen === 'auto' && height ? text(`auto-${reason}`, { height }) : text('auto');
    const values = [...new Set(['auto', ...qualities.map((one) => `${one.height}p`), chosen])];
    const heights = values.map((value) => ({ value, text: value === 'auto' ? automatic : value }));
    const hasChoice = live && qualities.length >= (chosen === 'auto' ? 2 : 1);
    this.#quality.show(text('quality'), hasChoice ? heights : [], chosen);
    const tags = languages.length > 1 ? languages : [];
    const named = tags.map((tag) => ({ value: tag, text: nameOfLanguage(tag), lang: tag }));
    this.#language.show(text('language'), named, language);
  }
}
