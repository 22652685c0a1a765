// The publisher page: `<headwater-publisher>`, with the encoder's settings, a test pattern and statistics.
// `docs/encoders.md` lists its query parameters; `clock=0` leaves the pattern's barcode out.
import { HeadwaterPublisher } from '/sdk/publisher.js';
import { VIDEO_CODECS, sendableCodecs } from '../sdk/encodings.js';
import { streamOfPage, tokenOfPage } from './address.js';
import { followClock } from './clock.js';
import { startPattern } from './pattern.js';
import { Spark, bitrate, find, lasted, milliseconds, number, showStats } from './ui.js';

/** @import { SettingsFields, Source } from './types.js' */

const MEASURE_MS = 1000;
/** @type {Partial<Record<string, string>>} */
const LIMITS = { none: 'Nothing', cpu: 'CPU', bandwidth: 'Network', other: 'Other' };

const stream = streamOfPage('publish');
const query = new URLSearchParams(window.location.search);
const form = find('#settings', HTMLFormElement);
const fields = /** @type {SettingsFields} */ (form.elements);
const spark = new Spark(find('#spark', SVGElement));
const element = find('headwater-publisher', HeadwaterPublisher);
const { publisher } = element;

/** @type {Source | null} */
let pattern = null;
/** @type {number | null} */
let liveSince = null;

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
  element.setAttribute('camera', query.get('camera') === 'back' ? 'environment' : 'user');
  if (query.get('audio') === 'music') element.setAttribute('audio', 'music');
  if (query.get('audio') === '0') fields.audio.value = 'off';
  const sendable = sendableCodecs(VIDEO_CODECS);
  for (const option of fields.codec.options) {
    if (!sendable.includes(option.value)) option.disabled = true;
  }
  const codec = (query.get('codec') ?? '').toUpperCase().replace('.', '');
  fields.codec.value = sendable.includes(codec) ? codec : (sendable[0] ?? 'VP8');
}

/** Passes the form's settings to the element, and closes an open preview, which has the old ones. */
function applySettings() {
  const { size, codec, fps, bitrate: rate, layers, audio, source } = fields;
  const attributes = { resolution: size, codec, fps, bitrate: rate, layers };
  for (const [name, { value }] of Object.entries(attributes)) element.setAttribute(name, value);
  if (audio.value === 'off') element.setAttribute('microphone', 'none');
  else element.removeAttribute('microphone');
  // The pattern is drawn only while it is on air.
  element.stream = source.value === 'pattern' ? new MediaStream() : null;
  publisher.stop();
}

/** What the element's button does. */
async function start() {
  if (publisher.running) return;
  if (fields.source.value === 'pattern') {
    const [width, height] = fields.size.value.split('x').map(Number);
    const fps = Number(fields.fps.value);
    const withCode = query.get('clock') !== '0';
    const withAudio = fields.audio.value === 'on';
    pattern = startPattern({ width, height, fps, label: stream, withCode, withAudio });
    element.stream = pattern.stream;
  }
  // The element shows each failure.
  if (fields.source.value === 'screen' && !publisher.sharingScreen) await publisher.shareScreen().catch(() => {});
  if (fields.source.value !== 'screen' || publisher.sharingScreen) publisher.start();
}

function onState() {
  const { state, running } = publisher;
  liveSince = state === 'live' ? (liveSince ?? Date.now()) : null;
  find('#figures').hidden = !running;
  for (const field of [...form.querySelectorAll('input'), ...form.querySelectorAll('select')]) {
    field.disabled = running || (noScreen && field.value === 'screen');
  }
  updateStats();
  if (running) return;
  pattern?.stop();
  pattern = null;
  spark.clear();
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

document.title = `Publish ${stream} · Headwater`;
find('#stream').textContent = stream;
find('#watch', HTMLAnchorElement).href = `/play/${stream}`;
// `?servers=` is ignored: a link must not send a user's camera elsewhere.
element.src = `${window.location.origin}/${stream}`;
element.token = tokenOfPage();
element.texts = {
  'token-required': 'This stream needs a token: open it with a link that contains “?token=”.',
  'token-expired': 'This link has expired. Ask for a new one.',
};
element.start = start;
element.addEventListener('state', onState);
form.addEventListener('change', applySettings);
// An accidental navigation or reload would end the broadcast.
window.addEventListener('beforeunload', (event) => {
  if (publisher.running) event.preventDefault();
});
// For tests and for debugging in the console. `phase` is the state by its earlier names.
Object.defineProperty(publisher, 'phase', { get: () => publisher.state.replace('reconnecting', 'retrying') });
window.headwater = { page: 'publish', stream, publisher, start, stop: () => publisher.stop() };
if (window.RTCPeerConnection) applyQuery();
applySettings();
onState();
setInterval(() => {
  updateStats();
  if (publisher.state === 'live') spark.add(publisher.stats.bitrate);
}, MEASURE_MS);
followClock(window.location.origin);
// A link must not put a user's camera on air; that needs a click.
if (query.get('autostart') === '1' && fields.source.value === 'pattern') start();
