// What `<headwater-publisher>` shows: the preview, what is wrong, and the controls.
import { attachShadow, create, fillSelect, labelButton, newButton, setText } from './dom.js';
import { LevelMeter } from './level.js';
import { PUBLISHER_MESSAGES } from './publisher-errors.js';
import { PUBLISHER_STYLE, UNSIZED_STYLE } from './publisher-style.js';
import { Publisher } from './publishing.js';
import { Shape } from './shape.js';
import { SHAPE_STYLE } from './shape-style.js';

/** By a control's name, a state or an error's code. */
export const PUBLISHER_TEXTS = {
  video: 'Preview of the outgoing video',
  preview: 'Preview camera and microphone',
  start: 'Go live',
  stop: 'Stop',
  mute: 'Mute microphone',
  unmute: 'Unmute microphone',
  'camera-off': 'Turn camera off',
  'camera-on': 'Turn camera on',
  'video-muted': 'Your camera is off',
  'audio-only': 'Audio only',
  share: 'Share screen',
  'stop-sharing': 'Stop sharing',
  screen: 'Your screen',
  'hide-screen': 'Hide screen',
  'show-screen': 'Show screen',
  'screen-hidden': 'Your screen is hidden',
  level: 'Microphone level',
  camera: 'Camera',
  microphone: 'Microphone',
  choose: 'Choose one',
  default: 'Default',
  audio: 'Audio for',
  speech: 'Speech',
  music: 'Music',
  idle: 'Off air',
  connecting: 'Connecting',
  live: 'Live',
  reconnecting: 'Reconnecting',
  failed: 'Failed',
  ...PUBLISHER_MESSAGES,
};

/** @typedef {typeof PUBLISHER_TEXTS} PublisherTexts */

const MICROPHONE =
  'M12 3a3 3 0 0 0-3 3v6a3 3 0 0 0 6 0V6a3 3 0 0 0-3-3zM5 12h2a5 5 0 0 0 10 0h2a7 7 0 0 1-6 6.9V22h-2v-3.1A7 7 0 0 1 5 12z';
const CAMERA = 'M3 6h13v4.5L21 7v10l-5-3.5V18H3z';
const SLASH = 'M2 3.4 3.4 2 22 20.6 20.6 22z';
const SCREEN = 'M2 4h20v14H2zM4 6v10h16V6zM8 19h8v2H8zM12 7l4 4h-3v4h-2v-4H8z';
const EYE = 'M1 12q11-14 22 0-11 14-22 0zM8 12a4 4 0 0 0 8 0 4 4 0 0 0-8 0z';
/** A second click on Stop within this time does not go live again. */
const RESTART_GUARD_MS = 1000;
/** The errors that are shown with their technical reason. The others' messages say all that a user can act on. */
const WITH_REASON = [
  'bad-address',
  'blocked-by-policy',
  'unsupported',
  'capture-failed',
  'token-invalid',
  'not-allowed',
  'refused',
  'publishing-failed',
];

/** @param {HTMLSelectElement} select */
const labelled = (select) => create('label', {}, create('span'), select);

export class PublisherControls {
  video = create('video', { part: 'video', playsinline: '', autoplay: '' });
  /** @type {Partial<PublisherTexts>} */
  texts = {};
  /** Whether the page provides the media, so that there are no devices to choose. */
  hasPageMedia = false;
  #host;
  #publisher;
  #state = create('p', { class: 'state', part: 'state', role: 'status' });
  #preview = newButton('preview');
  #caption = create('p');
  #problems = create('div', { class: 'problems', part: 'problems', role: 'alert' });
  #mute = newButton('');
  #blank = newButton('');
  #share = newButton('');
  #air = newButton('air');
  #level = new LevelMeter();
  #selects = { camera: create('select'), microphone: create('select'), audio: create('select') };
  /** @type {Awaited<ReturnType<typeof Publisher.devices>>} */
  #devices = { cameras: [], microphones: [] };
  /** @type {MediaStreamTrack | undefined} */
  #shown;
  #stoppedAt = -Infinity;

  /**
   * @param {HTMLElement & {start(): Promise<void>, stop(): void, preview(): Promise<void>}} host
   * @param {Publisher} publisher
   */
  constructor(host, publisher) {
    this.#host = host;
    this.#publisher = publisher;
    this.video.muted = true;
    const centre = create('div', { class: 'centre' }, this.#preview, this.#caption);
    const buttons = create(
      'div',
      { class: 'buttons' },
      this.#mute,
      this.#level.meter,
      this.#blank,
      this.#share,
      this.#air,
    );
    const choices = create('div', { class: 'choices' }, ...Object.values(this.#selects).map(labelled));
    const shape = new Shape(host, this.video, UNSIZED_STYLE);
    const stage = create('div', { class: 'stage' }, shape.element, this.video, centre, this.#state);
    const controls = create('div', { class: 'controls', part: 'controls' }, buttons, choices);
    const frame = create('div', { class: 'frame' }, stage, this.#problems, controls);
    attachShadow(host, SHAPE_STYLE + PUBLISHER_STYLE).append(frame, shape.given);
    const { camera, microphone, audio } = this.#selects;
    this.#preview.addEventListener('click', () => host.preview());
    this.#air.addEventListener('click', ({ detail: clicks, timeStamp }) => {
      // The second click of a double click would undo the first.
      if (clicks > 1) return;
      if (publisher.running) {
        this.#stoppedAt = timeStamp;
        host.stop();
      } else if (timeStamp - this.#stoppedAt > RESTART_GUARD_MS) {
        host.start();
      }
    });
    this.#mute.addEventListener('click', () => {
      publisher.audioMuted = !publisher.audioMuted;
    });
    this.#blank.addEventListener('click', () => {
      publisher.videoMuted = !publisher.videoMuted;
    });
    this.#share.addEventListener('click', () => {
      if (publisher.sharingScreen) publisher.stopSharing();
      else publisher.shareScreen();
    });
    camera.addEventListener('change', () => publisher.useCamera(camera.value));
    microphone.addEventListener('change', () => publisher.useMicrophone(microphone.value));
    audio.addEventListener('change', () => publisher.useAudio(audio.value === 'music' ? 'music' : 'speech'));
    publisher.addEventListener('state', () => this.show());
    publisher.addEventListener('media', () => this.listDevices());
    this.show();
  }

  /** @param {keyof PublisherTexts} key */
  #text(key) {
    return this.texts[key] ?? PUBLISHER_TEXTS[key];
  }

  async listDevices() {
    this.show();
    // The list stays as it is if the browser refuses.
    this.#devices = await Publisher.devices().catch(() => this.#devices);
    this.show();
  }

  show() {
    const hadFocus = this.#preview.matches(':focus');
    this.#showStage();
    this.#showProblems();
    this.#showButtons();
    this.#showChoices();
    if (hadFocus && this.#preview.hidden) this.#air.focus();
  }

  #showStage() {
    const { stream, state, videoMuted, sharingScreen, running } = this.#publisher;
    const track = stream.getVideoTracks().at(0);
    const isOpen = stream.getTracks().length > 0;
    if (track !== this.#shown) this.video.srcObject = track ? new MediaStream([track]) : null;
    this.#shown = track;
    // As in a mirror, which is what people expect of their own face. Viewers get it as it is.
    const facesUser = !this.hasPageMedia && !sharingScreen && track?.getSettings().facingMode === 'user';
    this.video.classList.toggle('mirrored', facesUser);
    this.video.setAttribute('aria-label', this.#text('video'));
    this.#preview.hidden = isOpen || running || this.hasPageMedia;
    setText(this.#preview, this.#text('preview'));
    this.#caption.hidden = !isOpen || (Boolean(track) && !videoMuted);
    const muted = sharingScreen ? 'screen-hidden' : 'video-muted';
    setText(this.#caption, this.#text(track ? muted : 'audio-only'));
    this.#state.classList.toggle('live', state === 'live');
    setText(this.#state, this.#text(state));
    this.#level.follow(stream.getAudioTracks().at(0) ?? null);
  }

  #showProblems() {
    const { error, problems } = this.#publisher;
    const lines = [...(error ? [error] : []), ...problems].map(({ code, reason, fatal }) => {
      const detail = reason && WITH_REASON.includes(code) ? [create('small', {}, reason)] : [];
      return create('p', { class: fatal ? 'fatal' : '' }, this.#text(code), ...detail);
    });
    // A screen reader announces each change.
    if (lines.map((line) => line.textContent).join('') !== this.#problems.textContent)
      this.#problems.replaceChildren(...lines);
  }

  #showButtons() {
    const { audioMuted, videoMuted, sharingScreen, running } = this.#publisher;
    labelButton(this.#mute, this.#text(audioMuted ? 'unmute' : 'mute'), MICROPHONE + (audioMuted ? SLASH : ''));
    const slash = videoMuted ? SLASH : '';
    if (sharingScreen) labelButton(this.#blank, this.#text(videoMuted ? 'show-screen' : 'hide-screen'), EYE + slash);
    else labelButton(this.#blank, this.#text(videoMuted ? 'camera-on' : 'camera-off'), CAMERA + slash);
    labelButton(this.#share, this.#text(sharingScreen ? 'stop-sharing' : 'share'), SCREEN);
    this.#mute.classList.toggle('off', audioMuted);
    this.#blank.classList.toggle('off', videoMuted);
    this.#share.classList.toggle('on', sharingScreen);
    const isLeftOut = (/** @type {string} */ device) =>
      !this.hasPageMedia && this.#host.getAttribute(device) === 'none';
    this.#mute.hidden = isLeftOut('microphone');
    this.#level.meter.hidden = this.#mute.hidden;
    this.#blank.hidden = isLeftOut('camera') && !sharingScreen;
    this.#share.hidden = !navigator.mediaDevices?.getDisplayMedia;
    this.#level.meter.setAttribute('aria-label', this.#text('level'));
    this.#air.classList.toggle('running', running);
    setText(this.#air, this.#text(running ? 'stop' : 'start'));
  }

  #showChoices() {
    const publisher = this.#publisher;
    const { cameras, microphones } = this.#devices;
    const { camera, microphone, audio } = this.#selects;
    this.#fillDevices(camera, 'camera', cameras, publisher.sharingScreen ? null : publisher.camera);
    this.#fillDevices(microphone, 'microphone', microphones, publisher.microphone);
    fillSelect(
      audio,
      [
        ['speech', this.#text('speech')],
        ['music', this.#text('music')],
      ],
      publisher.audio,
    );
    for (const [name, select] of Object.entries(this.#selects)) {
      const label = /** @type {HTMLElement} */ (select.parentElement);
      setText(label.children[0], this.#text(/** @type {'audio'} */ (name)));
      select.setAttribute('aria-label', label.children[0].textContent);
      label.hidden = select.length === 0 || (this.hasPageMedia && name !== 'audio');
    }
  }

  /**
   * @param {HTMLSelectElement} select
   * @param {'camera' | 'microphone'} name
   * @param {MediaDeviceInfo[]} devices
   * @param {string | null} current
   */
  #fillDevices(select, name, devices, current) {
    /** @type {[string, string][]} */
    const options = devices.map(({ deviceId, label }, at) => [deviceId, label || `${this.#text(name)} ${at + 1}`]);
    const chosen = options.find(([id]) => id === current)?.[0] ?? '';
    const other = name === 'camera' && this.#publisher.sharingScreen ? 'screen' : 'choose';
    if (!chosen && options.length > 0)
      options.unshift(['', this.#text(this.#publisher.stream.active ? other : 'default')]);
    fillSelect(select, options, chosen);
    for (const option of select.options) option.disabled = !option.value;
  }
}
