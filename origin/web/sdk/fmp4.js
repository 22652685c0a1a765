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
  let at = 0;
  while (at + 8 <= view.byteLength) {
    const size = view.getUint32(at);
    if (size < 8 || at + size > view.byteLength) break;
    if (typeAt(view, at + 4) === type) {
      const body = new DataView(view.buffer, view.byteOffset + at + 8, size - 8);
      return rest.length > 0 ? findBox(body, ...rest) : body;
    }
    at += size;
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
  const timescaleAt = header.getUint8(0) === 1 ? 20 : 12;
  return { timescale: header.getUint32(timescaleAt), format: formatOf(entries).toLowerCase() };
}

/**
 * The type of the first sample entry, or its original type if it is encrypted.
 * @param {DataView} entries the body of an `stsd` box
 */
function formatOf(entries) {
  const type = typeAt(entries, 12);
  const fieldBytes = ENCRYPTED_ENTRY_BYTES[type];
  if (!fieldBytes) return type;
  const boxes = new DataView(entries.buffer, entries.byteOffset + 16 + fieldBytes);
  return typeAt(findBox(boxes, 'sinf', 'frma'), 0);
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
  /** @type {EventMessage | null} */
  let described = null;
  let at = 0;
  while (at + 8 <= bytes.length) {
    const end = at + Math.max(8, view.getUint32(at));
    const type = typeAt(view, at + 4);
    if (type === 'emsg' && described) {
      // The scheme and its value follow 32 bytes of fields; the track's name follows 21 of ID3.
      const from = afterText(afterText(at + 32));
      described.data = described.format ? bytes.slice(from, end) : json(afterText(from + 21), end);
    }
    const isDescription = type === 'uuid' && typeAt(view, at + 8) === 'head';
    described = isDescription ? json(at + 24, end) : null;
    if (described) {
      const due = wallOf(described.due / 1000);
      events.push(Object.assign(described, { due }));
    }
    at = end;
  }
  return events;
}
