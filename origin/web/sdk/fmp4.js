// Reads the few fields of the node's fMP4 that the player needs (ISO/IEC 14496-12).

/** @import { EventMessage } from './types.js' */

/** The node numbers a fragment with its part's index in these bits. */
const PART_INDEX_MASK = 0x3ff;
/**
 * The size of the fields that precede an encrypted sample entry's boxes.
 * @type {Record<string, number>}
 */
const ENCRYPTED_ENTRY_BYTES = { encv: 78, enca: 28 };

/**
 * @param {DataView} view
 * @param {number} at
 */
const typeAt = (view, at) => String.fromCharCode(...[0, 1, 2, 3].map((index) => view.getUint8(at + index)));

/**
 * The body of the first box at `path`.
 * @param {DataView} view
 * @param {string[]} path
 * @returns {DataView}
 */
function findBox(view, ...[type, ...rest]) {
  for (let at = 0, size; at + 8 <= view.byteLength; at += size) {
    size = view.getUint32(at);
    if (size < 8 || at + size > view.byteLength) break;
    if (typeAt(view, at + 4) !== type) continue;
    const body = new DataView(view.buffer, view.byteOffset + at + 8, size - 8);
    return rest.length > 0 ? findBox(body, ...rest) : body;
  }
  throw new Error(`the media has no ${type} box`);
}

/**
 * An init section's ticks per second, and its codec as the codec string begins.
 * @param {Uint8Array} bytes
 */
export function readInit(bytes) {
  const media = findBox(new DataView(bytes.buffer), 'moov', 'trak', 'mdia');
  const header = findBox(media, 'mdhd');
  const entries = findBox(media, 'minf', 'stbl', 'stsd');
  const fields = ENCRYPTED_ENTRY_BYTES[typeAt(entries, 12)];
  const original = () => findBox(new DataView(entries.buffer, entries.byteOffset + 16 + fields), 'sinf', 'frma');
  const format = (fields ? typeAt(original(), 0) : typeAt(entries, 12)).toLowerCase();
  return { timescale: header.getUint32(header.getUint8(0) === 1 ? 20 : 12), format };
}

/**
 * The index of a part in its segment, and when its first frame is decoded, in seconds.
 * @param {Uint8Array} bytes
 * @param {number} timescale
 */
export function readPart(bytes, timescale) {
  const fragment = findBox(new DataView(bytes.buffer), 'moof');
  const time = findBox(fragment, 'traf', 'tfdt');
  const decoded = time.getUint8(0) === 1 ? time.getUint32(4) * 2 ** 32 + time.getUint32(8) : time.getUint32(4);
  const index = findBox(fragment, 'mfhd').getUint32(4) & PART_INDEX_MASK;
  return { index, decodedAt: decoded / timescale };
}

/**
 * The events in a part or a segment. A `uuid` box describes each, and the `emsg` box after it has its data.
 * @param {Uint8Array} bytes
 * @param {(seconds: number) => number | null} wallOf
 */
export function readEvents(bytes, wallOf) {
  const view = new DataView(bytes.buffer);
  /** @type {(from: number, to: number) => any} */
  const json = (from, to) => JSON.parse(new TextDecoder().decode(bytes.slice(from, to)).replace(/\0$/, ''));
  /** @type {(from: number) => number} */
  const afterText = (from) => bytes.indexOf(0, from) + 1;
  /** @type {EventMessage[]} */
  const events = [];
  for (let at = 0, end, described; at + 8 <= bytes.length; at = end) {
    end = at + Math.max(8, view.getUint32(at));
    const type = typeAt(view, at + 4);
    if (type === 'emsg' && described) {
      // The scheme and its value follow 32 bytes of fields; the track's name follows 21 of ID3.
      const from = afterText(afterText(at + 32));
      described.data = described.format ? bytes.slice(from, end) : json(afterText(from + 21), end);
    }
    described = type === 'uuid' && typeAt(view, at + 8) === 'head' && json(at + 24, end);
    if (described) events.push(Object.assign(described, { due: wallOf(described.due / 1000) }));
  }
  return events;
}
