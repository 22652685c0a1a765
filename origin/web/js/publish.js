// The publisher page: source, settings and preview. The WHIP client is in `publisher.js`.
//
// Query parameters: `source=camera|screen|pattern`, `camera=front|back`, `codec`, `width`,
// `height`, `fps`, `bitrate`, `layers=1|2|3` (simulcast), `audio=0|1`, `clock=0|1` (the pattern's
// barcode), `autostart=1`, `token=…` or `jwt=…`.
import { validName } from '../sdk/request.js';
import { Servers } from '../sdk/servers.js';
import { streamOfPage } from './address.js';
import { keepScreenOn } from './awake.js';
import { followClock } from './clock.js';
import { startPattern } from './pattern.js';
import { Publisher, sendableCodecs } from './publisher.js';
import { Spark, bitrate, find, lasted, milliseconds, number, showNote, showPill, showStats } from './ui.js';

/** @import { PublisherPhase, SettingsFields, Source } from './types.js' */
/** @import { Tone } from './ui.js' */

const MEASURE_MS = 1000;
const stream = streamOfPage('publish');
const query = new URLSearchParams(window.location.search);
const form = find('#settings', HTMLFormElement);
const fields = /** @type {SettingsFields} */ (form.elements);
const startButton = find('#start', HTMLButtonElement);
const stopButton = find('#stop', HTMLButtonElement);
const preview = find('#preview', HTMLVideoElement);
const note = find('#note');
const spark = new Spark(find('#spark', SVGElement));
/** @type {Record<PublisherPhase, [string, Tone]>} */
const STATUS = {
  idle: ['Off air', ''],
  connecting: ['Connecting', 'busy'],
  live: ['Live', 'bad'],
  retrying: ['Reconnecting', 'busy'],
  failed: ['Failed', 'bad'],
};
/** @type {Partial<Record<string, string>>} */
const LIMITS = { none: 'Nothing', cpu: 'CPU', bandwidth: 'Network', other: 'Other' };

/** @type {Source | null} */
let source = null;
/** True during the permission prompt and while the devices start. */
let opening = false;
/**
 * The button that had the focus before the permission prompt.
 * @type {Element | null}
 */
let focusedBefore = null;
/** The current problem with the source, if any. */
let sourceProblem = '';
/** @type {number | null} */
let liveSince = null;
// `?servers=` is ignored: a link must not send a user's camera elsewhere.
const servers = new Servers(window.location.origin);
const publisher = new Publisher(stream, show, servers);
window.headwater = { page: 'publish', stream, publisher, start, stop };

/**
 * Selects an option, adding it if it is not listed.
 * @param {HTMLSelectElement} select
 * @param {string} value
 * @param {string} label
 */
function choose(select, value, label = value) {
  if (![...select.options].some((option) => option.value === value)) select.add(new Option(label, value));
  select.value = value;
}

/**
 * An integer query parameter; null if it is missing or out of range.
 * @param {string} name
 * @param {number} low
 * @param {number} high
 */
function numberOf(name, low, high) {
  const value = Number.parseInt(query.get(name) ?? '', 10);
  return value >= low && value <= high ? value : null;
}

/** Phones have no screen capture. */
const noScreen = navigator.mediaDevices && !navigator.mediaDevices.getDisplayMedia;

function applyQuery() {
  const wanted = query.get('source');
  const radio = [...fields.source].find(({ value }) => value === wanted);
  if (radio && !(noScreen && wanted === 'screen')) radio.checked = true;
  const width = numberOf('width', 64, 4096);
  const height = numberOf('height', 64, 4096);
  if (width && height) choose(fields.size, `${width}x${height}`, `${width} × ${height}`);
  const fps = numberOf('fps', 1, 120);
  if (fps) choose(fields.fps, String(fps));
  const rate = numberOf('bitrate', 50_000, 50_000_000);
  if (rate) choose(fields.bitrate, String(rate), bitrate(rate));
  fields.layers.value = String(numberOf('layers', 1, 3) ?? 1);
  if (query.get('camera') === 'back') fields.facing.value = 'environment';
  if (query.get('audio') === '0') fields.audio.value = 'off';
  const sendable = sendableCodecs(['H264', 'VP8', 'VP9', 'AV1']);
  for (const option of fields.codec.options) {
    if (!sendable.includes(option.value)) option.disabled = true;
  }
  const codec = (query.get('codec') ?? '').toUpperCase().replace('.', '');
  fields.codec.value = sendable.includes(codec) ? codec : (sendable[0] ?? 'VP8');
}

function settings() {
  const [width, height] = fields.size.value.split('x').map(Number);
  return {
    source: fields.source.value,
    facing: fields.facing.value,
    codec: fields.codec.value,
    width,
    height,
    fps: Number(fields.fps.value),
    bitrate: Number(fields.bitrate.value),
    layers: Number(fields.layers.value),
    audio: fields.audio.value === 'on',
  };
}

/** @type {Partial<Record<string, string>>} */
const CAPTURE_ERRORS = {
  NotAllowedError: 'Permission was denied.',
  NotFoundError: 'No camera or microphone was found. If you have no microphone, turn audio off.',
  NotReadableError: 'The device is in use by another application.',
  OverconstrainedError: 'The device does not support this resolution or frame rate.',
};

/**
 * Opens the chosen source.
 * @param {ReturnType<typeof settings>} settings
 * @returns {Promise<Source>}
 */
async function open({ source: kind, facing, width, height, fps, audio }) {
  if (kind === 'pattern') {
    return startPattern({ width, height, fps, label: stream, withCode: query.get('clock') !== '0', withAudio: audio });
  }
  const devices = navigator.mediaDevices;
  if (!devices) throw new Error('Camera and screen capture need HTTPS or localhost.');
  /** @type {MediaTrackConstraints} */
  const video = { width: { ideal: width }, height: { ideal: height }, frameRate: { ideal: fps } };
  // Only a preference: most devices other than phones have one camera.
  if (kind === 'camera') video.facingMode = { ideal: facing };
  const media =
    kind === 'screen' ? await devices.getDisplayMedia({ video, audio }) : await devices.getUserMedia({ video, audio });
  const stopTracks = () => {
    for (const track of media.getTracks()) track.stop();
  };
  return { stream: media, stop: stopTracks };
}

async function start() {
  if (source || opening) return;
  const chosen = settings();
  showNote(note, '');
  opening = true;
  sourceProblem = '';
  show();
  try {
    source = await open(chosen);
  } catch (error) {
    opening = false;
    show();
    const { name, message } = /** @type {Error} */ (error);
    showNote(note, `Cannot open the source. ${CAPTURE_ERRORS[name] ?? message}`);
    find('#figures').hidden = false;
    return;
  }
  opening = false;
  const opened = source;
  preview.srcObject = opened.stream;
  preview.play().catch(() => {});
  // The browser's "Stop sharing" button, or an unplugged camera.
  opened.stream.getVideoTracks()[0]?.addEventListener('ended', () => {
    if (source === opened) stop();
  });
  // For example, a headset that is switched off.
  opened.stream.getAudioTracks()[0]?.addEventListener('ended', () => {
    if (source !== opened) return;
    sourceProblem = 'The audio device was disconnected. Stop, then go live with another one.';
    show();
  });
  // Cameras only: the track of a static shared screen is muted too.
  if (chosen.source === 'camera') watchMuting(opened);
  show();
  await publisher.start(opened.stream, chosen);
  if (publisher.phase === 'failed' && source === opened) closeSource();
}

/**
 * Reports when the system suspends a device, as a phone does during a call.
 * @param {Source} opened
 */
function watchMuting(opened) {
  const tracks = opened.stream.getTracks();
  const report = () => {
    if (source !== opened || tracks.some(({ readyState }) => readyState === 'ended')) return;
    const kinds = tracks.filter(({ muted }) => muted).map(({ kind }) => kind);
    sourceProblem = kinds.length ? `No ${kinds.join(' or ')}: the system has suspended the device.` : '';
    show();
  };
  for (const track of tracks) {
    track.addEventListener('mute', report);
    track.addEventListener('unmute', report);
  }
}

function closeSource() {
  source?.stop();
  source = null;
  preview.srcObject = null;
  spark.clear();
  show();
}

function stop() {
  publisher.stop();
  closeSource();
}

function show() {
  const { phase, message } = publisher;
  showPill(find('#state'), ...STATUS[phase]);
  showNote(note, message || (source ? sourceProblem : ''), phase === 'failed' ? 'bad' : 'warn');
  if (phase !== 'live') liveSince = null;
  else liveSince ??= Date.now();
  find('#over').hidden = source !== null;
  // Hide the stats when off air: on a phone they would push the settings off the screen.
  find('#stats').hidden = source === null;
  find('#figures').hidden = source === null && note.hidden;
  find('#spark', SVGElement).toggleAttribute('hidden', phase !== 'live');
  // Both buttons are disabled during the permission prompt, so neither has the focus.
  const focused = focusedBefore ?? document.activeElement;
  startButton.disabled = source !== null || opening;
  stopButton.disabled = source === null;
  // A disabled button loses the focus: pass it to the other one.
  if (focused === startButton && startButton.disabled) stopButton.focus();
  if (focused === stopButton && stopButton.disabled) startButton.focus();
  if (focused === startButton && !startButton.disabled) startButton.focus();
  focusedBefore = opening && focused === startButton ? startButton : null;
  for (const field of [...form.querySelectorAll('input'), ...form.querySelectorAll('select')]) {
    field.disabled = source !== null || opening || (noScreen && field.value === 'screen');
  }
}

function updateStats() {
  const { stats } = publisher;
  showStats(find('#stats'), [
    ['On air', liveSince ? lasted((Date.now() - liveSince) / 1000) : '–'],
    ['Bitrate', bitrate(stats.bitrate)],
    ['Frame rate', number(stats.fps, 0, ' fps')],
    ['Resolution', stats.width ? `${stats.width} × ${stats.height}` : '–'],
    ['Round trip', milliseconds(stats.rttMs)],
    ['Packet loss', number(stats.lossPercent, 1, ' %')],
    ['Encode time', number(stats.encodeMs, 1, ' ms')],
    ['Limited by', LIMITS[stats.limited ?? ''] ?? '–'],
    ['Codecs', [stats.codec, stats.audioCodec].filter(Boolean).join(' + ') || '–'],
  ]);
}

async function measure() {
  await publisher.measure().catch(console.error);
  updateStats();
  keepScreenOn(source !== null && !document.hidden);
  if (publisher.phase === 'live') spark.add(publisher.stats.bitrate);
  setTimeout(measure, MEASURE_MS);
}

document.title = `Publish ${stream} · Headwater`;
find('#stream').textContent = stream;
find('#watch', HTMLAnchorElement).href = `/play/${stream}`;
form.addEventListener('submit', (event) => {
  event.preventDefault();
  start();
});
stopButton.addEventListener('click', stop);
window.addEventListener('pagehide', () => publisher.stop());
// An accidental navigation or reload would end the broadcast.
window.addEventListener('beforeunload', (event) => {
  if (source) event.preventDefault();
});
const unsupported = window.RTCPeerConnection ? '' : 'WebRTC is missing or disabled in this browser.';
if (!unsupported) applyQuery();
show();
measure();
followClock(window.location.origin);
publisher.followCluster();
if (unsupported || !validName(stream)) {
  showNote(note, unsupported || 'That is not a valid stream name.');
  find('#figures').hidden = false;
  startButton.disabled = true;
} else if (query.get('autostart') === '1' && settings().source === 'pattern') {
  // A link must not put a user's camera on air; that needs a click.
  start();
}
