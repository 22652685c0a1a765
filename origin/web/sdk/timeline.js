// Maps between a track's times in the media element, in seconds, and capture times, in milliseconds since 1970.

/** Covers the buffer even if segments are short. */
const ANCHORS_MAX = 128;

export class Timeline {
  /**
   * The starts of recent segments, oldest first.
   * @type {{time: number, wall: number}[]}
   */
  #anchors = [];

  /**
   * Records a segment's date, which belongs to its first decode time. Returns false if the times have begun anew.
   * @param {number} time
   * @param {number} wall
   */
  add(time, wall) {
    const last = this.#anchors.at(-1);
    if (last && wall <= last.wall) return true;
    this.#anchors = [...this.#anchors.slice(1 - ANCHORS_MAX), { time, wall }];
    return !last || time > last.time;
  }

  /** @param {number} time */
  wallOf(time) {
    const anchor = this.#anchors.filter((one) => one.time <= time + 0.001).at(-1) ?? this.#anchors.at(0);
    return anchor ? anchor.wall + (time - anchor.time) * 1000 : null;
  }

  /** @param {number} wall */
  timeOf(wall) {
    const anchor = this.#anchors.filter((one) => one.wall <= wall).at(-1) ?? this.#anchors.at(0);
    return anchor ? anchor.time + (wall - anchor.wall) / 1000 : null;
  }
}
