// Media Source Extensions that keep only the times of what is appended.
import { rangeOf } from './fmp4.mjs';

/** Fragments that are this close count as one range. */
const JOIN_SECONDS = 0.001;

const sourcesByUrl = new Map();

export function createObjectUrl(source) {
  const url = `blob:${sourcesByUrl.size}`;
  sourcesByUrl.set(url, source);
  return url;
}

export const sourceAt = (url) => sourcesByUrl.get(url) ?? null;

/** The `TimeRanges` of a list of `{ start, end }`. */
export function timeRanges(ranges) {
  return { length: ranges.length, start: (index) => ranges[index].start, end: (index) => ranges[index].end };
}

function union(ranges) {
  const joined = [];
  for (const { start, end } of ranges.toSorted((one, other) => one.start - other.start)) {
    const last = joined.at(-1);
    if (last && start <= last.end + JOIN_SECONDS) last.end = Math.max(last.end, end);
    else joined.push({ start, end });
  }
  return joined;
}

function intersection(ranges, others) {
  const overlapOf = (one, other) => ({ start: Math.max(one.start, other.start), end: Math.min(one.end, other.end) });
  const overlaps = ranges.flatMap((one) => others.map((other) => overlapOf(one, other)));
  return overlaps.filter(({ start, end }) => start < end);
}

class FakeSourceBuffer extends EventTarget {
  timestampOffset = 0;
  ranges = [];

  constructor(type) {
    super();
    this.type = type;
  }

  get buffered() {
    return timeRanges(this.ranges);
  }

  changeType(type) {
    this.type = type;
  }

  appendBuffer(bytes) {
    const range = rangeOf(bytes);
    const offset = this.timestampOffset;
    if (range) this.ranges = union([...this.ranges, { start: range.start + offset, end: range.end + offset }]);
    this.#finishUpdate();
  }

  remove(start, end) {
    const kept = [
      { start: 0, end: start },
      { start: end, end: Infinity },
    ];
    this.ranges = intersection(this.ranges, kept);
    this.#finishUpdate();
  }

  #finishUpdate() {
    queueMicrotask(() => this.dispatchEvent(new Event('updateend')));
  }
}

export class FakeMediaSource extends EventTarget {
  readyState = 'closed';
  #buffers = [];

  static isTypeSupported() {
    return true;
  }

  get hasVideo() {
    return this.#buffers.some(({ type }) => type.startsWith('video/'));
  }

  /** What all of its buffers have. */
  get ranges() {
    const [first = [], ...others] = this.#buffers.map(({ ranges }) => ranges);
    return others.reduce(intersection, first);
  }

  /** A video element has taken it. */
  open() {
    this.readyState = 'open';
    queueMicrotask(() => this.dispatchEvent(new Event('sourceopen')));
  }

  addSourceBuffer(type) {
    const buffer = new FakeSourceBuffer(type);
    this.#buffers.push(buffer);
    return buffer;
  }

  endOfStream() {
    this.readyState = 'ended';
  }
}
