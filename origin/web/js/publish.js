// The publisher page: source, settings and preview. The WHIP client is in `publisher.js`.
//
// Query parameters: `source=camera|screen|pattern`, `camera=front|back`, `codec`, `width`,
// `height`, `fps`, `bitrate`, `layers=1|2|3` (simulcast), `audio=0|1`, `clock=0|1` (the pattern's
// barcode), `autostart=1`, `token=…`.
import { streamOfPage, validName } from './api.js';
import { keepScreenOn } from './awake.js';
import { followClock } from './clock.js';
import { startPattern } from './pattern.js';
import { Publisher, sendableCodecs } from './publisher.js';
import { Servers } from './servers.js';
import { Spark, bitrate, lasted, milliseconds, number, showNote, showPill, showStats } from './ui.js';

/** @import { PublisherPhase, Source } from './types.js' */
/** @import { Tone } from './ui.js' */

const MEASURE_MS = 1000;
const stream = streamOfPage('publish');
const query = new URLSearchParams(window.location.search);
const find = (selector) => document.querySelector(selector);
const form = find('#settings');
const preview = find('#preview');
const note = find('#note');
const spark = new Spark(find('#spark'));
/** @type {Record<PublisherPhase, [string, Tone]>} */
const MOODS = {
  idle: ['Off air', ''], connecting: ['Connecting', 'busy'], live: ['Live', 'bad'],
  retrying: ['Reconnecting', 'busy'], failed: ['Failed', 'bad'],
};
/** @type {Partial<Record<string, string>>} */
const LIMITS = { none: 'Nothing', cpu: 'Processor', bandwidth: 'Network', other: 'Other' };

/** @type {Source | null} */
let source = null;
/** True during the permission prompt and while the devices start. */
let opening = false;
/**
 * The button that had the focus before the permission prompt.
 * @type {Element | null}
 */
let awaited = null;
/** The current problem with the source, if any. */
let trouble = '';
/** @type {number | null} */
let liveSince = null;
// `?servers=` is ignored: a link must not send a user's camera elsewhere. Relays have no ingest.
const servers = new Servers('', ({ role }) => role !== 'relay');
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

function fromAddress() {
  const wanted = query.get('source');
  const radio = [...form.elements.source].find(({ value }) => value === wanted);
  if (radio && !(noScreen && wanted === 'screen')) radio.checked = true;
  const width = numberOf('width', 64, 4096);
  const height = numberOf('height', 64, 4096);
  if (width && height) choose(form.elements.size, `${width}x${height}`, `${width} × ${height}`);
  const fps = numberOf('fps', 1, 120);
  if (fps) choose(form.elements.fps, String(fps));
  const rate = numberOf('bitrate', 50_000, 50_000_000);
  if (rate) choose(form.elements.bitrate, String(rate), bitrate(rate));
  form.elements.layers.value = String(numberOf('layers', 1, 3) ?? 1);
  if (query.get('camera') === 'back') form.elements.facing.value = 'environment';
  if (query.get('audio') === '0') form.elements.audio.value = 'off';
  const able = sendableCodecs(['H264', 'VP8', 'VP9', 'AV1']);
  for (const option of form.elements.codec.options) {
    if (!able.includes(option.value)) option.disabled = true;
  }
  const codec = (query.get('codec') ?? '').toUpperCase().replace('.', '');
  form.elements.codec.value = able.includes(codec) ? codec : able[0] ?? 'VP8';
}

function settings() {
  const [width, height] = form.elements.size.value.split('x').map(Number);
  return {
    source: form.elements.source.value,
    facing: form.elements.facing.value,
    codec: form.elements.codec.value,
    width,
    height,
    fps: Number(form.elements.fps.value),
    bitrate: Number(form.elements.bitrate.value),
    layers: Number(form.elements.layers.value),
    audio: form.elements.audio.value === 'on',
  };
}

/** @type {Partial<Record<string, string>>} */
const REFUSED = {
  NotAllowedError: 'The browser did not allow it.',
  NotFoundError: 'There is no camera or no microphone. Without a microphone, switch the audio off.',
  NotReadableError: 'The device is in use by something else.',
  OverconstrainedError: 'The device cannot give this resolution or rate.',
};

/**
 * Opens the chosen source.
 * @param {ReturnType<typeof settings>} settings
 * @returns {Promise<Source>}
 */
async function open({ source: kind, facing, width, height, fps, audio }) {
  if (kind === 'pattern') {
    return startPattern({
      width, height, fps, label: stream, withCode: query.get('clock') !== '0', withAudio: audio,
    });
  }
  const devices = navigator.mediaDevices;
  if (!devices) throw new Error('Cameras and screens need https, or an address on this machine.');
  /** @type {MediaTrackConstraints} */
  const video = { width: { ideal: width }, height: { ideal: height }, frameRate: { ideal: fps } };
  // Only a preference: most devices other than phones have one camera.
  if (kind === 'camera') video.facingMode = { ideal: facing };
  const media = kind === 'screen'
    ? await devices.getDisplayMedia({ video, audio })
    : await devices.getUserMedia({ video, audio });
  const stopTracks = () => { for (const track of media.getTracks()) track.stop(); };
  return { stream: media, stop: stopTracks };
}

async function start() {
  if (source || opening) return;
  const chosen = settings();
  showNote(note, '');
  opening = true;
  trouble = '';
  show();
  try {
    source = await open(chosen);
  } catch (error) {
    opening = false;
    show();
    showNote(note, `The source did not open. ${REFUSED[error.name] ?? error.message}`);
    find('#figures').hidden = false;
    return;
  }
  opening = false;
  const opened = source;
  preview.srcObject = opened.stream;
  preview.play().catch(() => {});
  // The browser's "Stop sharing" button, or an unplugged camera.
  opened.stream.getVideoTracks()[0]?.addEventListener('ended', () => { if (source === opened) stop(); });
  // For example, a headset that is switched off.
  opened.stream.getAudioTracks()[0]?.addEventListener('ended', () => {
    if (source !== opened) return;
    trouble = 'The sound has ended: its device is gone. Stop and go live again with another one.';
    show();
  });
  // Cameras only: the track of a static shared screen is muted too.
  if (chosen.source === 'camera') watchSilence(opened);
  show();
  await publisher.start(opened.stream, chosen);
  if (publisher.phase === 'failed' && source === opened) closeSource();
}

/**
 * Reports when the system suspends a device, as a phone does during a call.
 * @param {Source} opened
 */
function watchSilence(opened) {
  const tracks = opened.stream.getTracks();
  const tell = () => {
    if (source !== opened || tracks.some(({ readyState }) => readyState === 'ended')) return;
    const kinds = tracks.filter(({ muted }) => muted).map(({ kind }) => (kind === 'audio' ? 'sound' : 'picture'));
    trouble = kinds.length ? `There is no ${kinds.join(' and no ')} now: the system has taken the device away.` : '';
    show();
  };
  for (const track of tracks) {
    track.addEventListener('mute', tell);
    track.addEventListener('unmute', tell);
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
  showPill(find('#state'), ...MOODS[phase]);
  showNote(note, message || (source ? trouble : ''), phase === 'failed' ? 'bad' : 'warn');
  if (phase !== 'live') liveSince = null;
  else liveSince ??= Date.now();
  find('#over').hidden = source !== null;
  // Hide the stats when off air: on a phone they would push the settings off the screen.
  find('#stats').hidden = source === null;
  find('#figures').hidden = source === null && note.hidden;
  find('#spark').toggleAttribute('hidden', phase !== 'live');
  const [on, off] = [find('#start'), find('#stop')];
  // Both buttons are disabled during the permission prompt, so neither has the focus.
  const focused = awaited ?? document.activeElement;
  on.disabled = source !== null || opening;
  off.disabled = source === null;
  // A disabled button loses the focus: pass it to the other one.
  if (focused === on && on.disabled) off.focus();
  if (focused === off && off.disabled) on.focus();
  if (focused === on && !on.disabled) on.focus();
  awaited = opening && focused === on ? on : null;
  for (const field of form.querySelectorAll('input, select')) {
    field.disabled = source !== null || opening || (noScreen && field.value === 'screen');
  }
}

function showFigures() {
  const { stats } = publisher;
  showStats(find('#stats'), [
    ['On air', liveSince ? lasted((Date.now() - liveSince) / 1000) : '–'],
    ['Bit rate', bitrate(stats.bitrate)],
    ['Frames a second', number(stats.fps)],
    ['Picture', stats.width ? `${stats.width} × ${stats.height}` : '–'],
    ['Round trip', milliseconds(stats.rttMs)],
    ['Packets lost', number(stats.lossPercent, 1, ' %')],
    ['Encoding a frame', number(stats.encodeMs, 1, ' ms')],
    ['Held back by', LIMITS[stats.limited] ?? '–'],
    ['Codecs', [stats.codec, stats.audioCodec].filter(Boolean).join(' + ') || '–'],
  ]);
}

async function measure() {
  await publisher.measure().catch(console.error);
  showFigures();
  keepScreenOn(source !== null && !document.hidden);
  if (publisher.phase === 'live') spark.add(publisher.stats.bitrate);
  setTimeout(measure, MEASURE_MS);
}

document.title = `Publish ${stream} · Headwater`;
find('#stream').textContent = stream;
find('#watch').href = `/play/${stream}`;
form.addEventListener('submit', (event) => {
  event.preventDefault();
  start();
});
find('#stop').addEventListener('click', stop);
window.addEventListener('pagehide', () => publisher.stop());
// An accidental navigation or reload would end the broadcast.
window.addEventListener('beforeunload', (event) => { if (source) event.preventDefault(); });
const lacks = window.RTCPeerConnection ? '' : 'This browser has no WebRTC, or it is switched off.';
if (!lacks) fromAddress();
show();
measure();
followClock(window.location.origin);
servers.follow();
if (lacks || !validName(stream)) {
  showNote(note, lacks || 'That is not a valid stream name.');
  find('#figures').hidden = false;
  find('#start').disabled = true;
} else if (query.get('autostart') === '1' && settings().source === 'pattern') {
  // A link must not put a user's camera on air; that needs a click.
  start();
}
