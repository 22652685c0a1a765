// A node's playlists and media: LL-HLS below `/hls`, and a recorded stream's past below `/vod`. Segments follow each
// other without gaps from the start of the broadcast.
import { delay } from './clock.mjs';
import { fragment, initSection } from './fmp4.mjs';
import { noSuchStream, notFound } from './problems.mjs';

const PART_MS = 500;
const PARTS_PER_SEGMENT = 4;
const SEGMENT_MS = PART_MS * PARTS_PER_SEGMENT;
const SEGMENTS_LISTED = 4;
const CODECS = { video: 'avc1.42c01e', audio: 'mp4a.40.2' };

const playlist = (lines) => new Response(['#EXTM3U', ...lines, ''].join('\n'));
const numbersBetween = (first, end) => Array.from({ length: end - first }, (_, index) => first + index);

function multivariant({ kinds }, uriOf) {
  const hasBoth = kinds.length === 2;
  const attributes = ['BANDWIDTH=500000', `CODECS="${kinds.map((kind) => CODECS[kind])}"`];
  if (kinds.includes('video')) attributes.push('RESOLUTION=640x360');
  if (hasBoth) attributes.push('AUDIO="audio"');
  const audio = hasBoth ? [`#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="audio",NAME="audio",URI="${uriOf('audio')}"`] : [];
  return playlist([...audio, `#EXT-X-STREAM-INF:${attributes}`, uriOf(kinds[0])]);
}

const dateLine = ({ startedAt }, segment) =>
  `#EXT-X-PROGRAM-DATE-TIME:${new Date(startedAt + segment * SEGMENT_MS).toISOString()}`;

const segmentLines = (uri) => [`#EXTINF:${SEGMENT_MS / 1000},`, uri];

function livePlaylist(broadcast, kind, partsMade) {
  const openSegment = Math.floor(partsMade / PARTS_PER_SEGMENT);
  const firstSegment = Math.max(0, openSegment - SEGMENTS_LISTED);
  const lines = [
    `#EXT-X-TARGETDURATION:${SEGMENT_MS / 1000}`,
    `#EXT-X-PART-INF:PART-TARGET=${PART_MS / 1000}`,
    `#EXT-X-MEDIA-SEQUENCE:${firstSegment}`,
    '#EXT-X-MAP:URI="init.mp4"',
  ];
  for (const number of numbersBetween(firstSegment * PARTS_PER_SEGMENT, partsMade)) {
    const segment = Math.floor(number / PARTS_PER_SEGMENT);
    const index = number % PARTS_PER_SEGMENT;
    const independent = index === 0 ? ',INDEPENDENT=YES' : '';
    if (index === 0) lines.push(dateLine(broadcast, segment));
    lines.push(`#EXT-X-PART:DURATION=${PART_MS / 1000},URI="${segment}.${index}.m4s"${independent}`);
    if (index === PARTS_PER_SEGMENT - 1) lines.push(...segmentLines(`${segment}.m4s`));
  }
  lines.push(`#EXT-X-PRELOAD-HINT:TYPE=PART,URI="${openSegment}.${partsMade % PARTS_PER_SEGMENT}.m4s"`);
  const others = broadcast.kinds.filter((other) => other !== kind);
  return playlist([...lines, ...others.map((other) => `#EXT-X-RENDITION-REPORT:URI="../${other}/index.m3u8"`)]);
}

/** Holds a request until the part with this number, counted from the start of the broadcast, is made. */
async function awaitPart(cluster, { startedAt }, number) {
  const leftMs = startedAt + (number + 1) * PART_MS - cluster.now();
  if (leftMs > 0) await delay(leftMs);
}

/** An init section, a segment or a part. The number after a segment's last part gives the next segment's first. */
async function media(cluster, broadcast, kind, file) {
  if (file === 'init.mp4') return new Response(initSection(CODECS[kind].slice(0, 4)));
  const [segment, part] = file.replace('.m4s', '').split('.').map(Number);
  if (part > PARTS_PER_SEGMENT) throw notFound();
  const first = segment * PARTS_PER_SEGMENT + (part ?? 0);
  const count = part === undefined ? PARTS_PER_SEGMENT : 1;
  await awaitPart(cluster, broadcast, first + count - 1);
  const index = first % PARTS_PER_SEGMENT;
  return new Response(fragment({ index, startMs: first * PART_MS, durationMs: count * PART_MS }));
}

/** Checks the pass in what follows `/-/`, and returns the path's segments after it. */
function belowPass(cluster, rest) {
  const [, pass, path] = /^(?:~(\w+)\/)?(.*)/.exec(rest);
  cluster.access.checkPass(pass);
  return path.split('/');
}

function broadcastOf(cluster, stream) {
  const broadcast = cluster.broadcasts.get(stream);
  if (!broadcast) throw noSuchStream(stream);
  return broadcast;
}

export async function answerLive(cluster, { stream: path, rest, query }) {
  const stream = path.replace('/index.m3u8', '');
  if (!rest) {
    const folder = cluster.access.folderFor(query.token, stream);
    return multivariant(broadcastOf(cluster, stream), (kind) => `${folder}${kind}/index.m3u8`);
  }
  const [kind, file] = belowPass(cluster, rest);
  const broadcast = broadcastOf(cluster, stream);
  if (!file) return multivariant(broadcast, (listed) => `${listed}/index.m3u8`);
  if (file !== 'index.m3u8') return media(cluster, broadcast, kind, file);
  if (query._HLS_msn) await awaitPart(cluster, broadcast, query._HLS_msn * PARTS_PER_SEGMENT + Number(query._HLS_part));
  return livePlaylist(broadcast, kind, Math.floor((cluster.now() - broadcast.startedAt) / PART_MS));
}

function recordedPlaylist(cluster, broadcast, kind, from) {
  const segmentAt = (time) => Math.max(0, Math.floor((time - broadcast.startedAt) / SEGMENT_MS));
  const segments = numbersBetween(segmentAt(Date.parse(from)), segmentAt(cluster.now()));
  return playlist([
    `#EXT-X-TARGETDURATION:${SEGMENT_MS / 1000}`,
    `#EXT-X-MAP:URI="${kind}/init.mp4"`,
    ...segments.flatMap((segment) => [dateLine(broadcast, segment), ...segmentLines(`${kind}/${segment}.m4s`)]),
  ]);
}

export async function answerRecorded(cluster, { stream: path, rest, query }) {
  const stream = path.replace('/clip.m3u8', '');
  const broadcast = cluster.broadcasts.get(stream);
  if (!broadcast?.isRecorded) throw notFound();
  if (!rest) {
    const folder = cluster.access.folderFor(query.token, stream);
    const range = new URLSearchParams({ from: query.from, to: query.to });
    return multivariant(broadcast, (kind) => `${folder}${kind}.m3u8?${range}`);
  }
  const [name, file] = belowPass(cluster, rest);
  if (file) return media(cluster, broadcast, name, file);
  return recordedPlaylist(cluster, broadcast, name.replace('.m3u8', ''), query.from);
}
