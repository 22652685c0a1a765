// Parses the node's playlists, and finds where to play them.

/**
 * @typedef {object} Rendition
 * @property {string} folder relative to the stream's, with the viewer's pass
 * @property {string} codec
 * @property {number} width 0 for audio
 * @property {number} height
 * @property {number} bitrate with the audio
 * @property {string} language empty if unknown
 *
 * @typedef {object} RecordedTrack
 * @property {string} path of its playlist on the node, with a query
 * @property {string[]} codecs those of all tracks
 * @property {number} height 0 for audio
 * @property {string} language
 *
 * @typedef {object} Segment
 * @property {number} seq
 * @property {string} init
 * @property {number} wall the date of its first frame's decode time, which is a frame or more before it is shown
 * @property {string} uri empty until it is complete
 * @property {number} durationMs
 * @property {number} parts how many are listed
 * @property {boolean} isIndependent
 * @property {boolean} isComplete
 * @property {boolean} isGap
 * @property {string} skd the address of its FairPlay key, if it has one
 *
 * @typedef {{segments: Segment[], isComplete: boolean}} Listing
 *
 * @typedef {{seq: number, part: number}} Position
 *
 * @typedef {object} Playlist
 * @property {Segment[]} segments
 * @property {Position | null} next the part that is being made; null once the stream has ended
 * @property {number} edge capture time at the end of the newest part
 * @property {number} partMs
 * @property {number} segmentMs
 * @property {string[]} others the names of the stream's other renditions
 */

/**
 * @param {string} line
 * @param {string} name
 */
function attribute(line, name) {
  const [, quoted, plain] = new RegExp(`[:,]${name}=(?:"([^"]*)"|([^,]*))`).exec(line) ?? [];
  return quoted ?? plain ?? '';
}

/** @param {string} codec */
const isAudioCodec = (codec) => /^(mp4a|opus)/i.test(codec);
/** @param {string} line */
const isAudioLine = (line) => line.startsWith('#EXT-X-MEDIA:TYPE=AUDIO');
/** @param {string} uri */
const folderOf = (uri) => uri.slice(0, uri.lastIndexOf('/') + 1);

/**
 * The video renditions, largest first, and the audio renditions, each codec's default first.
 * @param {string} text
 */
export function parseMultivariant(text) {
  const lines = text.split(/\r?\n/);
  /** @type {Map<string, Rendition>} */
  const renditions = new Map();
  /** @param {Rendition} rendition */
  const add = (rendition) => {
    if (!renditions.has(rendition.folder)) renditions.set(rendition.folder, rendition);
  };
  for (const [at, line] of lines.entries()) {
    if (!line.startsWith('#EXT-X-STREAM-INF:')) continue;
    const codecs = attribute(line, 'CODECS').split(',');
    const [width = 0, height = 0] = attribute(line, 'RESOLUTION').split('x').map(Number);
    const bitrate = Number(attribute(line, 'AVERAGE-BANDWIDTH') || attribute(line, 'BANDWIDTH'));
    add({ folder: folderOf(lines[at + 1]), codec: codecs[0], width, height, bitrate, language: '' });
    const group = attribute(line, 'AUDIO');
    for (const audio of lines.filter((one) => isAudioLine(one) && attribute(one, 'GROUP-ID') === group)) {
      const folder = folderOf(attribute(audio, 'URI'));
      const language = attribute(audio, 'LANGUAGE');
      add({ folder, codec: codecs[1], width: 0, height: 0, bitrate: 0, language });
    }
  }
  const all = [...renditions.values()];
  const video = all
    .filter(({ codec }) => !isAudioCodec(codec))
    .sort((a, b) => b.height - a.height || b.bitrate - a.bitrate);
  return { video, audio: all.filter(({ codec }) => isAudioCodec(codec)) };
}

/**
 * The tracks in a recording's first playlist, the leading one first.
 * @param {string} text
 * @param {string} path the playlist's
 * @returns {RecordedTrack[]}
 */
export function parseRecorded(text, path) {
  const lines = text.split(/\r?\n/);
  const at = lines.findIndex((line) => line.startsWith('#EXT-X-STREAM-INF:'));
  const codecs = attribute(lines[at], 'CODECS').split(',');
  /** @type {(uri: string, height: number, language: string) => RecordedTrack} */
  const track = (uri, height, language) => {
    const { pathname, search } = new URL(uri, `http://node${path}`);
    return { path: pathname + search, codecs, height, language };
  };
  const height = Number(attribute(lines[at], 'RESOLUTION').split('x')[1] ?? 0);
  const audio = lines.filter(isAudioLine).map((line) => track(attribute(line, 'URI'), 0, attribute(line, 'LANGUAGE')));
  return height === 0 && audio.length > 0 ? audio : [track(lines[at + 1], height, ''), ...audio];
}

/**
 * @param {string} text
 * @returns {Playlist}
 */
export function parsePlaylist(text) {
  /** @type {Playlist} */
  const playlist = { segments: [], next: null, edge: 0, partMs: 0, segmentMs: 0, others: [] };
  let seq = 0;
  let init = '';
  let skd = '';
  for (const line of text.split(/\r?\n/)) {
    const [, tag, value] = /^#(?:EXT-X-)?([A-Z-]+):?(.*)/.exec(line) ?? [];
    const segment = playlist.segments.at(-1);
    if (tag === 'MEDIA-SEQUENCE') seq = Number(value);
    else if (tag === 'TARGETDURATION') playlist.segmentMs = Number(value) * 1000;
    else if (tag === 'PART-INF') playlist.partMs = Number(attribute(line, 'PART-TARGET')) * 1000;
    else if (tag === 'MAP') init = attribute(line, 'URI');
    else if (line.includes('"skd:')) skd = attribute(line, 'URI');
    else if (tag === 'RENDITION-REPORT') playlist.others.push(attribute(line, 'URI').split('/')[1]);
    else if (tag === 'PRELOAD-HINT' && attribute(line, 'TYPE') === 'PART') {
      const [hinted, part] = attribute(line, 'URI').split('.').map(Number);
      playlist.next = { seq: hinted, part };
    } else if (tag === 'PROGRAM-DATE-TIME') {
      // The node dates every segment.
      playlist.edge = Date.parse(value.replace(/(\.\d{3})\d+/, '$1'));
      playlist.segments.push({
        seq,
        init,
        skd,
        wall: playlist.edge,
        uri: '',
        durationMs: 0,
        parts: 0,
        isIndependent: true,
        isComplete: false,
        isGap: false,
      });
      seq += 1;
    } else if (segment && tag === 'PART') {
      if (segment.parts === 0) segment.isIndependent = attribute(line, 'INDEPENDENT') === 'YES';
      segment.parts += 1;
      playlist.edge += Number(attribute(line, 'DURATION')) * 1000;
    } else if (segment && tag === 'GAP') {
      segment.isGap = true;
    } else if (segment && tag === 'EXTINF') {
      segment.isComplete = true;
      segment.durationMs = Number.parseFloat(value) * 1000;
      playlist.edge = segment.wall + segment.durationMs;
    } else if (segment && /^[^#]/.test(line)) {
      segment.uri = line;
    }
  }
  return playlist;
}

/** @param {Segment} segment */
export const canStartAt = ({ isGap, isIndependent }) => isIndependent && !isGap;

/**
 * The segment with the newest keyframe that was captured by `wall`, or else with the oldest.
 * @param {Playlist} playlist
 * @param {number} wall
 */
export function segmentAt({ segments }, wall) {
  const starts = segments.filter(canStartAt);
  return starts.filter((segment) => segment.wall <= wall).at(-1) ?? starts.at(0);
}

/**
 * Whether `a` comes before `b`.
 * @param {Position} a
 * @param {Position} b
 */
export const isBefore = (a, b) => a.seq < b.seq || (a.seq === b.seq && a.part < b.part);
