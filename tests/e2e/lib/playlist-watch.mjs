// Reloads a stream's media playlists, and notes each change that RFC 8216bis (6.2.1, 6.2.4) forbids.
import { setTimeout as sleep } from 'node:timers/promises';

const INTERVAL_MS = 400;
/** Tags that no reload may add, remove or change. The first two are also equal in all playlists of a stream. */
const SHARED_TAGS = ['EXT-X-TARGETDURATION', 'EXT-X-SERVER-CONTROL'];
const FIXED_TAGS = [
  ...SHARED_TAGS,
  'EXT-X-VERSION',
  'EXT-X-PART-INF',
  'EXT-X-INDEPENDENT-SEGMENTS',
  'EXT-X-PLAYLIST-TYPE',
];

const lineOf = (text, tag) => text.split('\n').find((line) => line.startsWith(`#${tag}`)) ?? 'none';
const numberOf = (text, tag) => Number(lineOf(text, `${tag}:`).split(':')[1] ?? 0);

/** What a playlist says of its segments and parts, as [name, value] pairs. */
function* statementsOf(text) {
  let sequence = numberOf(text, 'EXT-X-MEDIA-SEQUENCE');
  let discontinuity = numberOf(text, 'EXT-X-DISCONTINUITY-SEQUENCE');
  let map = '';
  let isGap = false;
  for (const line of text.split('\n')) {
    if (line === '#EXT-X-DISCONTINUITY') discontinuity += 1;
    else if (line === '#EXT-X-GAP') isGap = true;
    else if (line.startsWith('#EXT-X-MAP:')) map = line;
    else if (line.startsWith('#EXT-X-PROGRAM-DATE-TIME:'))
      yield [`the start of ${sequence}`, `${line} ${map} ${discontinuity}`];
    else if (line.startsWith('#EXT-X-PART:')) yield [`the part ${/URI="([^"?]*)/.exec(line)[1]}`, line];
    else if (line.startsWith('#EXTINF:')) yield [`the length of ${sequence}`, line];
    else if (line && !line.startsWith('#')) {
      yield [`the segment ${sequence}`, `${line} ${isGap}`];
      sequence += 1;
      isGap = false;
    }
  }
}

/** Remembers what one stream's playlists have said. */
export class PlaylistHistory {
  faults = new Set();
  #said = new Map();
  #firstSequences = new Map();

  /** How many playlists it has seen. */
  get size() {
    return this.#firstSequences.size;
  }

  add(url, text) {
    for (const tag of FIXED_TAGS) this.#note(SHARED_TAGS.includes(tag) ? tag : `${tag} of ${url}`, lineOf(text, tag));
    for (const [name, value] of statementsOf(text)) this.#note(`${name} in ${url}`, value);
    const first = numberOf(text, 'EXT-X-MEDIA-SEQUENCE');
    if (first < this.#firstSequences.get(url)) this.faults.add(`the media sequence of ${url} went back`);
    this.#firstSequences.set(url, first);
  }

  #note(name, value) {
    const before = this.#said.get(name) ?? value;
    this.#said.set(name, value);
    if (before !== value) this.faults.add(`${name} changed from ${before} to ${value}`);
  }
}

/** The text at `url`; none while the stream, or the node, is not there. */
async function textOf(url) {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(3000) });
    return response.ok ? await response.text() : '';
  } catch {
    return '';
  }
}

/** Watches every playlist that any of `nodes` lists for a stream. The returned function stops, and gives the faults. */
export function watchPlaylists(nodes, stream) {
  const history = new PlaylistHistory();
  let isStopped = false;
  const watch = async (node) => {
    const multivariant = `${node.url}/hls/${stream}/index.m3u8`;
    const urls = new Set();
    while (!isStopped) {
      const listed = (await textOf(multivariant)).match(/[^"\n]+\/index\.m3u8[^"\n]*/g) ?? [];
      for (const path of listed) urls.add(new URL(path, multivariant).href);
      for (const url of urls) {
        const text = await textOf(url);
        if (text) history.add(url, text);
      }
      await sleep(INTERVAL_MS, null, { ref: false });
    }
  };
  const watches = nodes.map(watch);
  return async () => {
    isStopped = true;
    await Promise.all(watches);
    return history.size > 0 ? [...history.faults] : [`${stream} had no playlist`];
  };
}
