// Reads the few fields of the node's fMP4 that the player needs (ISO/IEC 14496-12).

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
