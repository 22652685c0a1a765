// Chooses how far behind live to play by HTTP, and the playback rate that gets there.
//
// A lag is `performance.now()` less a capture time: the latency, but for the offset between the two clocks.

/** The latest part within this time sets the lag. It covers a long keyframe interval. */
const ARRIVAL_WINDOW_MS = 10_000;
/**
 * At the start, the backlog and the decoder delay parts as they will not later. Those count only briefly, until no track
 * has gained on the live edge for this long.
 */
const SETTLING_MS = 1500;
const SETTLING_WINDOW_MS = 700;
const GAIN_MIN_MS = 40;
/** Further behind its goal than this, the playhead seeks instead of catching up: just after the start, and later. */
const SEEK_EARLY = { withinMs: 4000, fromMs: 250 };
const SEEK_FROM_MS = 1000;
/** Media that the browser needs ahead of the playhead. Each stall adds to it, for a while. */
const MARGIN_MS = 170;
const MARGIN_STEP_MS = 80;
const MARGIN_EXTRA_MAX_MS = 800;
const MARGIN_DECAY = 0.002;
/** Changes of the rate that listeners do not notice; browsers keep the pitch. */
const RATE_STEP = 0.05;
const RATE_STEP_FINE = 0.02;
const FINE_BELOW_MS = 60;
/** The error at which a correction starts, with and without a target. */
const OFF_TARGET_MS = 20;
const OFF_LOWEST_MS = 60;
/** Where the rate must stay, an error this large is mended by a seek, but not more often than this. */
const WITHOUT_RATE = { errorMs: 400, everyMs: 10_000 };

export class Steering {
  /** @type {{until: number, lag: number}[]} */
  #arrivals = [];
  /**
   * Stands in until a part has arrived from the live edge.
   * @type {number | null}
   */
  #guess = null;
  #extra = { milliseconds: 0, at: 0 };
  #edge = -Infinity;
  /** The start, or when a track last gained on the live edge after it. */
  #startedAt = 0;
  /**
   * Each track's lag at its last gain.
   * @type {number[]}
   */
  #gainedTo = [];
  #direction = 0;
  #soughtAt = -Infinity;
  #keepsRate;

  /** @param {boolean} keepsRate for Safari's engine, in which each change of the rate freezes the video for 0.3 s */
  constructor(keepsRate = false) {
    this.#keepsRate = keepsRate;
  }

  /**
   * Starts over at the live edge.
   * @param {number} edge its capture time
   * @param {number} expectedAt when the next part is expected
   */
  restart(edge, expectedAt) {
    this.#arrivals = [];
    this.#gainedTo = [];
    this.#edge = edge;
    this.#startedAt = expectedAt;
    this.#guess = expectedAt - edge;
  }

  /**
   * @param {number} track
   * @param {number} wall capture time of the part's first frame
   * @param {number} at
   */
  noteArrival(track, wall, at) {
    // A transcoded track may still be catching up.
    if (wall < this.#edge - 1) return;
    const lag = at - wall;
    const before = this.#gainedTo[track];
    const isSettling = before === undefined || at - this.#startedAt < SETTLING_MS;
    if (isSettling && lag < (before ?? Infinity) - GAIN_MIN_MS) {
      this.#gainedTo[track] = lag;
      this.#startedAt = at;
    }
    const until = at + (isSettling ? SETTLING_WINDOW_MS : ARRIVAL_WINDOW_MS);
    this.#arrivals = [...this.#arrivals.filter((one) => at < one.until), { until, lag }];
  }

  /** @param {number} at */
  noteStall(at) {
    this.#extra = { milliseconds: Math.min(this.#extraMs(at) + MARGIN_STEP_MS, MARGIN_EXTRA_MAX_MS), at };
  }

  /** @param {number} now */
  #extraMs(now) {
    return Math.max(0, this.#extra.milliseconds - (now - this.#extra.at) * MARGIN_DECAY);
  }

  /**
   * The lowest lag that plays without a stall.
   * @param {number} now
   */
  lowestLag(now) {
    const lag = this.#arrivals.length > 0 ? Math.max(...this.#arrivals.map((one) => one.lag)) : this.#guess;
    return lag === null ? null : lag + MARGIN_MS + this.#extraMs(now);
  }

  /**
   * @param {number} behindMs how far the playhead is behind the place that it could seek to
   * @param {number} now
   */
  shouldSeek(behindMs, now) {
    return behindMs > (now - this.#startedAt < SEEK_EARLY.withinMs ? SEEK_EARLY.fromMs : SEEK_FROM_MS);
  }

  /**
   * Whether a seek is to do what the rate may not. A yes counts as such a seek.
   * @param {number} behindMs how far the playhead is behind the place that it could seek to
   * @param {boolean} isTarget whether it must not be ahead either
   * @param {number} now
   */
  takeCorrection(behindMs, isTarget, now) {
    const errorMs = isTarget ? Math.abs(behindMs) : behindMs;
    const isDue = this.#keepsRate && errorMs > WITHOUT_RATE.errorMs && now - this.#soughtAt > WITHOUT_RATE.everyMs;
    if (isDue) this.#soughtAt = now;
    return isDue;
  }

  /**
   * The playback rate.
   * @param {number} behindMs how far the playhead is behind its goal
   * @param {boolean} isTarget whether the goal is a target latency that other viewers share
   */
  rate(behindMs, isTarget) {
    if (this.#keepsRate) return 1;
    if (Math.sign(behindMs) !== this.#direction) this.#direction = 0;
    if (Math.abs(behindMs) > (isTarget ? OFF_TARGET_MS : OFF_LOWEST_MS)) this.#direction = Math.sign(behindMs);
    return 1 + this.#direction * (Math.abs(behindMs) < FINE_BELOW_MS ? RATE_STEP_FINE : RATE_STEP);
  }
}
