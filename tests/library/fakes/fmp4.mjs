// Fragmented MP4 with only the boxes that the library reads. In place of samples, it states the time that it covers.

const TICKS_PER_SECOND = 1000;

function words(...values) {
  const bytes = Buffer.alloc(4 * values.length);
  values.forEach((value, index) => bytes.writeUInt32BE(value, 4 * index));
  return bytes;
}

function box(type, ...children) {
  const body = Buffer.concat(children);
  return Buffer.concat([words(8 + body.length), Buffer.from(type), body]);
}

/** `format` is a sample entry's type, such as `avc1`. */
export function initSection(format) {
  const header = box('mdhd', words(0, 0, 0, TICKS_PER_SECOND));
  const entries = box('stsd', words(0, 1), box(format));
  return box('moov', box('trak', box('mdia', header, box('minf', box('stbl', entries)))));
}

/** `index` is the part's, within its segment. */
export function fragment({ index, startMs, durationMs }) {
  const header = box('moof', box('mfhd', words(0, index)), box('traf', box('tfdt', words(0, startMs))));
  return Buffer.concat([header, box('mdat', words(startMs, startMs + durationMs))]);
}

/** The seconds that a fragment covers; null for an init section. */
export function rangeOf(bytes) {
  const file = Buffer.from(bytes);
  if (!file.includes('moof')) return null;
  const start = file.readUInt32BE(file.length - 8) / TICKS_PER_SECOND;
  const end = file.readUInt32BE(file.length - 4) / TICKS_PER_SECOND;
  return { start, end };
}
