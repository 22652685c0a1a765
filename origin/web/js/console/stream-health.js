// The tab with a stream's health: what its publisher sends, and what its viewers get.
import { bitrate, lasted, milliseconds, number } from '../ui.js';
import { get, queryOf, send } from './api.js';
import { ask } from './dialog.js';
import { h, render } from './dom.js';
import { capitalized, count, percent, protocolName } from './format.js';
import { streamAddress } from './routes.js';
import { mayManage } from './session.js';
import { failuresByStream } from './sources.js';
import { charts, countriesCard } from './stream-history.js';
import { treeCard } from './stream-tree.js';
import { refreshThumbnails, thumbnail } from './thumbnails.js';
import { actions, banner, button, card, figures, note, pending, pill, tags, unreachableBanner } from './widgets.js';

/** @import { Connection, History, Quality, Stream } from './types.js' */

const THUMBNAIL_MAX_AGE_MS = 10_000;
/** @type {Partial<Record<string, string>>} */
const CODECS = { h264: 'H.264', h265: 'H.265', opus: 'Opus' };
/** @type {Partial<Record<string, string>>} */
const RENDITION_STATES = { running: 'transcoding', idle: 'on demand' };

/**
 * Labels for a stream's protocol, its published tracks and its renditions.
 * @param {Stream} stream
 */
function labelsOf(stream) {
  const labels = stream.publisher ? [protocolName(stream.publisher.protocol)] : [];
  for (const track of stream.tracks ?? []) {
    if (track.name !== track.kind || !track.codec) continue;
    const parts = [CODECS[track.codec] ?? track.codec.toUpperCase()];
    if (track.resolution) parts.push(`${track.resolution.width}×${track.resolution.height}`);
    if (track.kind === 'video' && track.bitrate > 0) parts.push(bitrate(track.bitrate));
    labels.push(parts.join(' '));
  }
  for (const { name, state } of stream.renditions ?? []) {
    labels.push(`${name.replace('video-', '')} ${RENDITION_STATES[state] ?? 'unavailable'}`);
  }
  const { publishers = [], links = 0 } = stream.redundancy ?? {};
  labels.push(...publishers.map(({ role, state }) => `${role} ${state.replace('-', ' ')}`));
  if (links > 0) labels.push(links === 1 ? '1 link' : `${links} links merged`);
  if (stream.recording?.state === 'recording') labels.push('recording');
  return labels;
}

/** @param {Stream} stream */
function problemsOf({ warnings = [], health, recording }) {
  const upload = recording?.upload?.problem ? [`Recording: ${recording.upload.problem}`] : [];
  return [...(health?.problems ?? []).map(({ message }) => message), ...warnings, ...upload];
}

/** @param {Stream} stream */
function publisherCard(stream) {
  const video = stream.tracks?.find(({ kind }) => kind === 'video');
  const isHealthy = stream.state === 'live' && problemsOf(stream).length === 0;
  return h(
    'section',
    { class: 'card publisher', 'aria-label': 'Publisher' },
    video && thumbnail(stream.name, true),
    h(
      'div',
      { class: 'pad stack' },
      h(
        'div',
        { class: 'head' },
        h('h2', {}, 'Publisher'),
        isHealthy ? pill('Healthy', 'good') : pill('Has problems', 'warn'),
      ),
      tags(labelsOf(stream)),
      figures(
        {
          'Frame rate': number(video?.frame_rate, 0, ' fps'),
          Keyframes: milliseconds(stream.health?.keyframe_interval_ms),
          'Packet loss': percent(stream.health?.packet_loss),
        },
        'stats',
      ),
    ),
  );
}

/** @param {string} name */
function askToEndFallback(name) {
  ask(`End the fallback of ${name}?`, {
    content: [banner('warn', 'The stream ends for its viewers and restreams. A publisher can start it again.')],
    action: 'End it',
    isDestructive: true,
    async submit() {
      await send('DELETE', `streams/${name}/-/fallback`);
    },
  });
}

/** @param {Stream} stream */
function fallbackCard(stream) {
  const hasVideo = stream.tracks?.some(({ kind }) => kind === 'video');
  return h(
    'section',
    { class: 'card publisher', 'aria-label': 'Publisher' },
    hasVideo && thumbnail(stream.name, true),
    h(
      'div',
      { class: 'pad stack' },
      h('div', { class: 'head' }, h('h2', {}, 'Publisher'), pill('Away', 'busy')),
      note('Viewers see the fallback, until a publisher sends a keyframe.'),
      tags(labelsOf(stream)),
      mayManage() && actions(button('End the fallback', () => askToEndFallback(stream.name))),
    ),
  );
}

/**
 * @param {string} name
 * @param {Connection[]} connections of this stream
 */
function noPublisherCard(name, connections) {
  const remedy = connections.some(({ direction }) => direction === 'pull')
    ? h('a', { href: `#/sources${queryOf({ search: name })}` }, 'Check its camera')
    : h('a', { href: streamAddress(name, 'connect') }, 'Get what to paste into OBS');
  return card('Publisher', note(['There is none now. ', remedy, '.']));
}

/** @param {Quality} quality */
function playersCard({ viewers, reporting, startup_ms: startup, regions = {} }) {
  const lines = Object.entries(regions).map(([name, region]) =>
    note([
      h('strong', {}, name),
      `: ${count(region.viewers)} watching`,
      region.reporting > 0 &&
        `, ${milliseconds(region.latency_ms)} behind, ${percent(region.rebuffering_ratio)} stalled`,
    ]),
  );
  return card(
    'Players',
    note([
      `${count(reporting)} of ${count(viewers)} report their quality.`,
      startup !== null && ` Players start in ${milliseconds(startup)}.`,
    ]),
    lines.length > 1 && h('div', {}, lines),
  );
}

/** @param {string} name */
export function healthTab(name) {
  const top = pending();
  const side = h('div', { class: 'stack' });
  const plots = h('div');
  const tree = treeCard(name);

  /** @param {Stream | null} [stream] */
  async function refresh(stream) {
    /** @type {[History, {sources: Connection[]}]} */
    const [history, { sources }] = await Promise.all([
      get(`streams/${name}/-/history`),
      get('cluster/sources', { stream: name }),
    ]);
    const problems = new Set([...(stream ? problemsOf(stream) : []), ...(failuresByStream(sources).get(name) ?? [])]);
    const quality = stream?.quality;
    const viewers = quality?.viewers ?? (stream?.viewers ?? 0) + (stream?.hls_viewers ?? 0);
    render(
      top,
      unreachableBanner(history.unreachable),
      h(
        'div',
        { class: 'stack' },
        [...problems].map((problem) => banner('warn', capitalized(problem))),
      ),
      figures({
        'Viewers now': stream === undefined ? '–' : count(viewers),
        'Peak, last hour': count(Math.max(history.peak_viewers, viewers)),
        'Watch time, last hour': lasted(history.watch_seconds),
        // Not every player knows its latency.
        ...(quality?.latency_ms
          ? { 'Latency now': milliseconds(quality.latency_ms) }
          : { 'Start-up time': milliseconds(quality?.startup_ms) }),
      }),
    );
    render(plots, charts(history));
    render(
      side,
      stream && (stream.fallback ? fallbackCard(stream) : publisherCard(stream)),
      stream === null && noPublisherCard(name, sources),
      countriesCard(history),
      quality && quality.reporting > 0 && playersCard(quality),
    );
    refreshThumbnails(THUMBNAIL_MAX_AGE_MS);
    await tree.refresh(Boolean(stream));
  }
  return {
    content: [top, h('div', { class: 'health' }, side, h('div', { class: 'stack' }, plots, tree.element))],
    refresh,
  };
}
