// A player's captions, angles and replays. `tests/run format` bundles it as `../dist/sports.js`, which the main script
// loads from its own folder when a stream needs it.
import { Angles } from './angles.js';
import { Captions } from './captions.js';
import { Replay } from './replay.js';
import { sourceOf } from './source.js';
import { SportsMenus } from './sports-menus.js';

/** @import { DataFeed } from './data.js' */
/** @import { Player } from './player.js' */
/** @import { SpareVideos } from './spare-videos.js' */
/** @import { EngineContext, Kit, PlayerEvents } from './types.js' */

/** A video that has shown no frame for this long stands still. */
const FRAME_MS_MAX = 250;
/** Frames are shown a little early or late, so the clock is the median of some. */
const CLOCK_FRAMES = 7;
const JUMP_MS = 800;

export class Sports {
  /** @type {Captions} */
  captions = new Captions(this);
  /** @type {Angles} */
  angles = new Angles(this);
  /** @type {Replay} */
  replay = new Replay(this);
  /** @type {SportsMenus} */
  menus = new SportsMenus(this);
  /**
   * The capture time less `performance.now()`, of the last frames.
   * @type {number[]}
   */
  #offsets = [];
  #frameAt = -Infinity;
  /** How often the player's own video has jumped in time. */
  jumps = 0;
  /** The capture time since which it has played without a jump. */
  playedFrom = Infinity;
  /** @type {Map<string, string>} */
  #announced = new Map();

  /**
   * @param {Player} player
   * @param {Kit} kit
   * @param {DataFeed} feed
   * @param {Pick<EngineContext, 'status' | 'token' | 'options'> & {spares: SpareVideos}} shared
   */
  constructor(player, kit, feed, shared) {
    this.player = player;
    this.kit = kit;
    this.feed = feed;
    this.shared = shared;
    this.stream = sourceOf(shared.options).stream;
    for (const type of ['state', 'time', 'ad']) player.addEventListener(type, () => this.update());
  }

  /** Whether the player must show nothing over its own video. */
  get isBlocked() {
    return Boolean(this.player.ad) || ['idle', 'locked', 'failed'].includes(this.player.state);
  }

  /** Follows the player's state and the viewer's choices. */
  update() {
    if (this.isBlocked || !this.player.running) this.replay.end();
    this.angles.update();
    this.captions.update();
  }

  /**
   * @param {number} captured
   * @param {number} shownAt a `performance.now()`
   */
  onFrame(captured, shownAt) {
    const hasJumped = Math.abs(captured - shownAt - (this.#offsets.at(-1) ?? NaN)) > JUMP_MS;
    if (hasJumped) {
      this.jumps += 1;
      this.#offsets = [];
    }
    if (this.#offsets.length === 0) this.playedFrom = captured;
    this.#frameAt = shownAt;
    this.#offsets = [...this.#offsets.slice(1 - CLOCK_FRAMES), captured - shownAt];
    if (hasJumped) this.angles.update();
    this.captions.show();
  }

  get standsStill() {
    return performance.now() - this.#frameAt > FRAME_MS_MAX;
  }

  /** The capture time that the player's own video shows at a `performance.now()`. */
  shownAt(at = performance.now()) {
    const last = this.player.mediaTime ?? 0;
    const sorted = [...this.#offsets].sort((a, b) => a - b);
    const medianOffset = sorted[Math.floor(sorted.length / 2)];
    const time = at + medianOffset;
    return Math.abs(time - last) < FRAME_MS_MAX ? time : last;
  }

  /**
   * @template {keyof PlayerEvents} Type
   * @param {Type} type
   * @param {PlayerEvents[Type]} detail
   */
  emit(type, detail) {
    this.player.dispatchEvent(new CustomEvent(type, { detail }));
  }

  /**
   * Like `emit`, unless the last one said the same.
   * @template {keyof PlayerEvents} Type
   * @param {Type} type
   * @param {PlayerEvents[Type]} detail
   */
  announce(type, detail) {
    const before = this.#announced.get(type);
    const now = JSON.stringify(detail);
    this.#announced.set(type, now);
    if (now !== before) this.emit(type, detail);
  }

  /**
   * Reports a problem that does not interrupt playback.
   * @param {'no-angle' | 'no-replay'} code
   * @param {unknown} cause
   */
  notify(code, cause) {
    const { reason, message } = Object(cause);
    this.emit('error', new this.kit.PlayerError(code, reason || message));
  }
}
