// `<headwater-player>`: a player with its controls, configured by attributes.
import { Controls } from './controls.js';
import { Player } from './player.js';
import { parseDuration } from './source.js';

/** @import { PlayerOptions } from './types.js' */

const EVENTS = ['state', 'latency', 'quality', 'error', 'ad', 'report'];
/** Attributes whose change needs a new player. */
const RESTARTING = ['src', 'protocol', 'target-latency', 'servers', 'cmcd'];
const SETTERS = /** @type {const} */ (['src', 'token', 'quality', 'muted', 'controls', 'drm']);

/** Without `HTMLElement`, as in server-side rendering, the module must still load. */
const ElementBase = globalThis.HTMLElement ?? class {};

export class HeadwaterPlayer extends ElementBase {
  static observedAttributes = [...RESTARTING, 'token', 'quality', 'muted'];

  ui = new Controls(this);
  /** @type {Player | null} */
  player = null;
  #isUpdating = false;
  #isStale = true;
  /** @type {PlayerOptions['drm']} */
  #drm;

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

  get token() {
    return this.getAttribute('token') ?? '';
  }

  set token(token) {
    this.setAttribute('token', token ?? '');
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
    this.#drm = drm;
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

  connectedCallback() {
    // Values that a page has set before this module was loaded would hide the setters.
    for (const name of SETTERS.filter((one) => Object.hasOwn(this, one))) {
      const value = this[name];
      Reflect.deleteProperty(this, name);
      Reflect.set(this, name, value);
    }
    this.#scheduleUpdate();
  }

  disconnectedCallback() {
    this.#scheduleUpdate();
  }

  /**
   * @param {string} name
   * @param {string | null} before
   * @param {string | null} value
   */
  attributeChangedCallback(name, before, value) {
    if (name === 'muted') this.muted = value !== null;
    else if (name === 'quality' && this.player) this.player.quality = this.quality;
    else if (name === 'token' && this.player) this.player.token = value || null;
    if (!RESTARTING.includes(name) || before === value) return;
    this.#isStale = true;
    this.#scheduleUpdate();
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
    const wasRunning = this.player?.running;
    this.player?.stop();
    this.player = null;
    this.#isStale = !this.isConnected;
    if (!this.isConnected || !this.hasAttribute('src')) return;
    const protocol = this.getAttribute('protocol');
    const player = new Player(this.video, {
      src: this.src,
      token: this.token || null,
      protocol: protocol === 'webrtc' || protocol === 'http' ? protocol : 'auto',
      targetLatency: parseDuration(this.getAttribute('target-latency')),
      quality: this.quality,
      servers: this.getAttribute('servers')?.split(/[\s,]+/) ?? [],
      cmcd: this.hasAttribute('cmcd'),
      drm: this.#drm,
    });
    this.player = player;
    this.ui.attach(player);
    for (const type of EVENTS) {
      player.addEventListener(type, (event) => {
        this.dispatchEvent(new CustomEvent(type, { detail: /** @type {CustomEvent} */ (event).detail }));
      });
    }
    if (wasRunning || this.hasAttribute('autoplay')) player.play();
  }
}

if (globalThis.customElements && !customElements.get('headwater-player'))
  customElements.define('headwater-player', HeadwaterPlayer);
