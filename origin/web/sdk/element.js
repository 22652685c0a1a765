// `<headwater-player>`: a player with its controls, configured by attributes.
import { ScreenLock } from './awake.js';
import { Controls } from './controls.js';
import { ElementBase, adoptProperties, create, forwardEvents } from './dom.js';
import { leaveMediaSession, showInMediaSession } from './media-session.js';
import { Player } from './player.js';
import { parseDuration } from './source.js';

/** @import { PlayerTexts } from './texts.js' */
/** @import { Listens, PlayerEvents, PlayerOptions, ReplayOptions, TokenSource } from './types.js' */

const EVENTS = [
  'state',
  'latency',
  'quality',
  'time',
  'language',
  'error',
  'ad',
  'report',
  'data',
  'captions',
  'angle',
  'replay',
  'replay-data',
];
/** Attributes whose change needs a new player. */
const RESTARTING = ['src', 'protocol', 'target-latency', 'servers', 'cmcd', 'dvr'];
const SETTERS = [
  'src',
  'token',
  'quality',
  'language',
  'captions',
  'angle',
  'poster',
  'muted',
  'controls',
  'drm',
  'texts',
];

/** The states in which a viewer watches without touching the screen. */
const WATCHING = ['playing', 'buffering', 'reconnecting', 'away'];

/**
 * A text that is the same for equal licence servers. Functions count as equal, since each render writes them anew.
 * @param {PlayerOptions['drm']} drm
 */
const summaryOf = (drm) => JSON.stringify(drm ?? {}, (_, value) => (typeof value === 'function' ? true : value));

const PlayerElementBase = /** @type {new () => Listens<PlayerEvents> & HTMLElement} */ (ElementBase);

export class HeadwaterPlayer extends PlayerElementBase {
  static observedAttributes = [...RESTARTING, 'token', 'quality', 'language', 'captions', 'angle', 'poster', 'muted'];

  ui = new Controls(this);
  /** @type {Player | null} */
  player = null;
  #isUpdating = false;
  #isStale = true;
  /** @type {PlayerOptions['drm']} */
  #drm;
  #drmSummary = summaryOf({});
  /**
   * The player's copy, which has the newest functions.
   * @type {NonNullable<PlayerOptions['drm']>}
   */
  #drmInUse = {};
  #screenLock = new ScreenLock();
  /** @type {TokenSource} */
  #tokenFunction = null;
  /**
   * The newest request for the thumbnail's address.
   * @type {Promise<string | null> | null}
   */
  #thumbnail = null;
  /** @type {IntersectionObserver | null} */
  #viewport = null;
  #hasBeenInView = false;

  get video() {
    return this.ui.video;
  }

  get state() {
    return this.player?.state ?? 'idle';
  }

  get error() {
    return this.player?.error ?? null;
  }

  get mediaTime() {
    return this.player?.mediaTime ?? null;
  }

  get latency() {
    return this.player?.latency ?? null;
  }

  get stats() {
    return this.player?.stats ?? null;
  }

  get src() {
    return this.getAttribute('src') ?? '';
  }

  set src(src) {
    this.setAttribute('src', src);
  }

  get live() {
    return this.player?.live ?? true;
  }

  get seekable() {
    return this.player?.seekable ?? null;
  }

  get position() {
    return this.player?.position ?? null;
  }

  get languages() {
    return this.player?.languages ?? [];
  }

  /** @returns {string | null} */
  get language() {
    return this.player?.language ?? this.getAttribute('language');
  }

  set language(language) {
    this.setAttribute('language', language ?? '');
  }

  get data() {
    return this.player?.data ?? {};
  }

  /** @returns {string | null} */
  get captions() {
    return this.player?.captions ?? this.getAttribute('captions');
  }

  set captions(captions) {
    this.setAttribute('captions', captions ?? 'off');
  }

  /** @returns {string | null} */
  get angle() {
    return this.player?.angle ?? (this.getAttribute('angle') || null);
  }

  set angle(angle) {
    this.setAttribute('angle', angle ?? '');
  }

  /** An image's address, or `none`. By default a player that does not start by itself shows the thumbnail. */
  get poster() {
    return this.getAttribute('poster') ?? '';
  }

  set poster(poster) {
    this.setAttribute('poster', poster ?? '');
  }

  /** @returns {Partial<PlayerTexts>} */
  get texts() {
    return this.ui.texts;
  }

  set texts(texts) {
    this.ui.texts = texts ?? {};
  }

  /** @returns {TokenSource} */
  get token() {
    return this.#tokenFunction ?? this.getAttribute('token') ?? '';
  }

  set token(token) {
    if (typeof token !== 'function') {
      this.setAttribute('token', token ?? '');
      return;
    }
    const isFirst = !this.#tokenFunction;
    this.#tokenFunction = token;
    this.#passToken(token);
    if (isFirst) this.#showPoster();
  }

  get quality() {
    return this.getAttribute('quality') ?? 'auto';
  }

  set quality(quality) {
    this.setAttribute('quality', quality);
  }

  get controls() {
    return this.getAttribute('controls') ?? '';
  }

  set controls(controls) {
    this.setAttribute('controls', controls);
  }

  get drm() {
    return this.#drm;
  }

  set drm(drm) {
    const summary = summaryOf(drm);
    this.#drm = drm;
    if (summary === this.#drmSummary) {
      Object.assign(this.#drmInUse, drm);
      return;
    }
    this.#drmSummary = summary;
    this.#drmInUse = { ...drm };
    this.#isStale = true;
    this.#scheduleUpdate();
  }

  get muted() {
    return this.ui.audible.muted;
  }

  set muted(muted) {
    this.ui.audible.muted = muted;
  }

  play() {
    this.#update();
    this.player?.play();
  }

  pause() {
    this.player?.pause();
  }

  /** @param {number | Date | string} time a capture time, like `mediaTime` */
  seek(time) {
    this.#update();
    this.player?.seek(time);
  }

  /** @param {ReplayOptions} [options] */
  async replay(options) {
    return this.player?.replay(options) ?? false;
  }

  goLive() {
    this.player?.goLive();
  }

  connectedCallback() {
    adoptProperties(this, SETTERS);
    this.#scheduleUpdate();
  }

  disconnectedCallback() {
    this.ui.fullscreen.leaveWindow();
    this.#scheduleUpdate();
  }

  /**
   * @param {string} name
   * @param {string | null} before
   * @param {string | null} value
   */
  attributeChangedCallback(name, before, value) {
    if (name === 'token') this.#tokenFunction = null;
    const isRepeated = before === value && ['muted', 'quality', 'poster'].includes(name);
    if (isRepeated) return;
    if (name === 'token' || name === 'poster') queueMicrotask(() => this.#showPoster());
    if (name === 'muted') this.muted = value !== null;
    else if (name === 'quality' && this.player) this.player.quality = this.quality;
    else if (name === 'language' && this.player) this.player.language = value || null;
    else if ((name === 'captions' || name === 'angle') && this.player) this.player[name] = value;
    else if (name === 'token') this.#passToken(value || null);
    if (!RESTARTING.includes(name) || before === value) return;
    this.#isStale = true;
    this.#scheduleUpdate();
  }

  /**
   * A player that is about to be replaced would send the next stream's token, and be refused.
   * @param {TokenSource} token
   */
  #passToken(token) {
    if (this.player && !this.#isStale) this.player.token = token;
  }

  /** Deferred, so that several changes, or a move within the page, cause one restart at most. */
  #scheduleUpdate() {
    if (this.#isUpdating) return;
    this.#isUpdating = true;
    queueMicrotask(() => {
      this.#isUpdating = false;
      this.#update();
    });
  }

  #update() {
    if (this.isConnected && !this.#isStale) return;
    const isHeld = !this.live && ['paused', 'ended'].includes(this.state);
    const wasRunning = this.player?.running && !isHeld;
    this.#viewport?.disconnect();
    this.#hasBeenInView = false;
    this.player?.stop();
    this.player = null;
    this.video.removeAttribute('poster');
    this.#isStale = !this.isConnected;
    if (!this.isConnected || !this.hasAttribute('src')) {
      this.ui.attach(null);
      return;
    }
    const protocol = this.getAttribute('protocol');
    const player = new Player(this.video, {
      src: this.src,
      token: this.token || null,
      protocol: protocol === 'webrtc' || protocol === 'http' ? protocol : 'auto',
      targetLatency: parseDuration(this.getAttribute('target-latency')),
      quality: this.quality,
      language: this.getAttribute('language'),
      captions: this.getAttribute('captions'),
      angle: this.getAttribute('angle'),
      dvr: parseDuration(this.getAttribute('dvr')),
      servers: this.getAttribute('servers')?.split(/[\s,]+/) ?? [],
      cmcd: this.hasAttribute('cmcd'),
      drm: this.#drm && this.#drmInUse,
    });
    this.player = player;
    this.ui.attach(player);
    forwardEvents(player, this, EVENTS);
    for (const type of ['state', 'time']) player.addEventListener(type, () => this.#showInMediaSession(player));
    player.addEventListener('state', () => this.#showPoster());
    for (const type of ['state', 'time']) player.addEventListener(type, () => this.#keepScreenOn(player));
    if (wasRunning || this.hasAttribute('autoplay')) player.play();
    if (player.recorded && this.getAttribute('preload') !== 'none') this.#preloadInView();
    this.#showPoster();
  }

  /** A page may list a hundred recordings, so each is preloaded only once it is in view. */
  #preloadInView() {
    this.#viewport = new IntersectionObserver((entries, observer) => {
      if (!entries.some(({ isIntersecting }) => isIntersecting)) return;
      observer.disconnect();
      this.#hasBeenInView = true;
      this.#showPoster();
    });
    this.#viewport.observe(this);
  }

  /** @param {Player} player */
  #keepScreenOn({ state, stats }) {
    const isAudioOnly = Boolean(stats.audioCodec) && !stats.codec;
    this.#screenLock.keep(WATCHING.includes(state) && !isAudioOnly);
  }

  /** @param {Player} player */
  #showInMediaSession(player) {
    if (player.state === 'idle' || this.getAttribute('media-session') === 'none') {
      leaveMediaSession(player);
      return;
    }
    const title = this.getAttribute('media-title') ?? document.title;
    const poster = this.poster === 'none' ? '' : this.poster;
    showInMediaSession(player, { title, poster, skip: (seconds) => this.ui.skip(seconds) });
  }

  /** Shown until the first frame. The thumbnail would only delay a player that is starting. */
  async #showPoster() {
    const { player, poster, video } = this;
    const hasPlayed = () => typeof player?.stats.startupMs === 'number';
    const isWaiting = ['idle', 'paused'].includes(this.state) && (!player?.recorded || this.#hasBeenInView);
    if (isWaiting && !hasPlayed()) player?.preload();
    if (hasPlayed() || poster === 'none') video.removeAttribute('poster');
    else if (poster) video.poster = poster;
    else if (isWaiting && player) {
      const asking = player.thumbnail();
      this.#thumbnail = asking;
      const thumbnail = await asking;
      if (asking !== this.#thumbnail || player !== this.player || this.poster || hasPlayed()) return;
      if (thumbnail) this.#showThumbnail(thumbnail);
      else video.removeAttribute('poster');
    }
  }

  /**
   * It has the video's shape, so the page need not move when the video starts.
   * @param {string} address
   */
  #showThumbnail(address) {
    const image = create('img', { src: address });
    image.addEventListener('load', () => {
      if (this.video.getAttribute('poster') === address) this.ui.shape.take(image.naturalWidth, image.naturalHeight);
    });
    this.video.poster = address;
  }
}

if (globalThis.customElements && !customElements.get('headwater-player'))
  customElements.define('headwater-player', HeadwaterPlayer);
