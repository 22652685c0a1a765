// `<headwater-publisher>`: a publisher with its preview and its controls, configured by attributes.
import { ScreenLock } from './awake.js';
import { ElementBase, adoptProperties, forwardEvents } from './dom.js';
import { PublisherControls } from './publisher-controls.js';
import { Publisher } from './publishing.js';

/** @import { PublisherTexts } from './publisher-controls.js' */
/** @import { PublisherEvents } from './publisher-types.js' */
/** @import { Listens, TokenSource } from './types.js' */

const PUBLISHER_SETTERS = ['src', 'token', 'stream', 'audioMuted', 'videoMuted', 'texts'];
const NUMBERS = ['fps', 'bitrate', 'layers'];

const PublisherElementBase = /** @type {new () => Listens<PublisherEvents> & HTMLElement} */ (ElementBase);

export class HeadwaterPublisher extends PublisherElementBase {
  static observedAttributes = [
    'src',
    'token',
    'audio',
    'codec',
    'resolution',
    'servers',
    'camera',
    'microphone',
    ...NUMBERS,
  ];

  publisher = new Publisher({ src: '' });
  #ui = new PublisherControls(this, this.publisher);
  /** @type {TokenSource} */
  #tokenFunction = null;
  /** @type {AbortController | null} */
  #connected = null;

  constructor() {
    super();
    forwardEvents(this.publisher, this, ['state', 'quality', 'error', 'media']);
  }

  get video() {
    return this.#ui.video;
  }

  get state() {
    return this.publisher.state;
  }

  get error() {
    return this.publisher.error;
  }

  get stats() {
    return this.publisher.stats;
  }

  get src() {
    return this.getAttribute('src') ?? '';
  }

  set src(src) {
    this.setAttribute('src', src);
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
    this.#tokenFunction = token;
    this.publisher.token = token;
  }

  /**
   * What is sent.
   * @returns {MediaStream}
   */
  get stream() {
    return this.publisher.stream;
  }

  /** @param {MediaStream | null} stream the page's own media, which the next `start` sends in place of the devices */
  set stream(stream) {
    this.publisher.configure({ stream });
    this.#ui.hasPageMedia = Boolean(stream);
    this.#ui.show();
  }

  get audioMuted() {
    return this.publisher.audioMuted;
  }

  set audioMuted(isMuted) {
    this.publisher.audioMuted = isMuted;
  }

  get videoMuted() {
    return this.publisher.videoMuted;
  }

  set videoMuted(isMuted) {
    this.publisher.videoMuted = isMuted;
  }

  /** @returns {Partial<PublisherTexts>} */
  get texts() {
    return this.#ui.texts;
  }

  set texts(texts) {
    this.#ui.texts = texts ?? {};
    this.#ui.show();
  }

  preview() {
    return this.publisher.preview();
  }

  start() {
    return this.publisher.start();
  }

  stop() {
    this.publisher.stop();
  }

  /** @param {MediaStreamTrack} track */
  replaceTrack(track) {
    return this.publisher.replaceTrack(track);
  }

  /**
   * @param {string} track
   * @param {unknown} data any JSON up to 8 KiB
   * @param {import('./publisher-types.js').EventOptions} [options]
   */
  sendEvent(track, data, options) {
    return this.publisher.sendEvent(track, data, options);
  }

  connectedCallback() {
    adoptProperties(this, PUBLISHER_SETTERS);
    if (this.#connected) return;
    this.#connected = new AbortController();
    const { signal } = this.#connected;
    navigator.mediaDevices?.addEventListener('devicechange', () => this.#ui.listDevices(), { signal });
    const lock = new ScreenLock();
    lock.keep(this.publisher.running);
    this.publisher.addEventListener('state', () => lock.keep(this.publisher.running), { signal });
    this.#ui.listDevices();
  }

  /** Deferred, so that a move within the page does not end the broadcast. */
  disconnectedCallback() {
    queueMicrotask(() => {
      if (this.isConnected) return;
      this.publisher.stop();
      this.#connected?.abort();
      this.#connected = null;
    });
  }

  /**
   * @param {string} name
   * @param {string | null} before
   * @param {string | null} value
   */
  attributeChangedCallback(name, before, value) {
    const { publisher } = this;
    if (name === 'token') {
      this.#tokenFunction = null;
      publisher.token = value;
    }
    if (name === 'token' || before === value) return;
    // A page that names another stream must not stay on air on the old one.
    if (name === 'src' && publisher.running) publisher.stop();
    if (name === 'audio') publisher.useAudio(value === 'music' ? 'music' : 'speech');
    else publisher.configure(optionsOf(name, value));
    this.#ui.show();
  }
}

/**
 * @param {string} name
 * @param {string | null} value
 */
function optionsOf(name, value) {
  if (name === 'resolution') {
    const [, width, height] = /^(?:(\d+)x)?(\d+)p?$/.exec(value ?? '') ?? [];
    if (value && !height) console.warn(`resolution="${value}" is ignored: write 1280x720 or 720p`);
    return { width: Number(width ?? Math.round((Number(height) * 16) / 9)), height: Number(height) };
  }
  if (name === 'servers') return { servers: value?.split(/[\s,]+/) };
  if (name === 'camera' || name === 'microphone') return { [name]: value === 'none' ? false : value };
  if (!NUMBERS.includes(name)) return { [name]: value ?? '' };
  const isValid = Number(value) > 0;
  if (value && !isValid) console.warn(`${name}="${value}" is ignored: write a plain number`);
  return { [name]: isValid ? Number(value) : undefined };
}

if (globalThis.customElements && !customElements.get('headwater-publisher'))
  customElements.define('headwater-publisher', HeadwaterPublisher);
