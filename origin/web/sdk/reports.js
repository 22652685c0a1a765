// Reports a run's figures as CMCD: to the node with requests, and to the page once a minute.
import { formatCmcd } from './cmcd.js';
import { sourceOf } from './source.js';
import { Tally } from './tally.js';

/** @import { Player } from './player.js' */
/** @import { Emit, PlayerOptions } from './types.js' */

export class Reports {
  /** The counts of the current or the last run. */
  tally = new Tally();
  #player;
  #options;
  #emit;

  /**
   * @param {Pick<Player, 'stats' | 'state' | 'running' | 'time'>} player
   * @param {PlayerOptions} options
   * @param {Emit} emit
   */
  constructor(player, options, emit) {
    this.#player = player;
    this.#options = options;
    this.#emit = emit;
  }

  /** Counts from zero, in a new CMCD session. */
  restart() {
    this.tally = new Tally();
  }

  /**
   * The player's figures, and `keys`.
   * @param {Record<string, string | number | boolean>} keys
   */
  cmcd(keys) {
    const { stats } = this.#player;
    // Only an event, which has the key `e`, carries totals.
    const figures = keys.e ? stats : { ...stats, dropped: null };
    return formatCmcd(figures, { sid: this.tally.session, cid: sourceOf(this.#options).stream, ...keys });
  }

  /** The CMCD for a request for the stream's status. The first one after the start has the start-up time. */
  takeForStatus() {
    return this.cmcd({ ...this.#eventKeys(), msd: this.tally.takeStartup() });
  }

  emitIfDue() {
    if (!this.tally.takeTurnToReport()) return;
    this.#emit('report', { ...this.#player.stats, cmcd: this.cmcd(this.#eventKeys()) });
  }

  #eventKeys() {
    const { running, state, time } = this.#player;
    return this.tally.event(running ? state : 'idle', time);
  }
}
