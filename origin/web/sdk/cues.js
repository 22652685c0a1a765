// Holds a room's messages until a player shows the frame at which they were sent.

/** @import { RoomMessage, RoomOptions } from './types.js' */

/** Half a frame. */
const CUE_POLL_MS = 15;
/** Beyond these, a message is shown although the video has not reached it. */
const CUE_WAIT_MAX_MS = 30_000;
const CUES_MAX = 10_000;

export class Cues {
  /** @type {{message: RoomMessage, at: number}[]} */
  #waiting = [];
  /** @type {number | undefined} */
  #timer;
  #player;
  #show;

  /**
   * @param {NonNullable<RoomOptions['player']> | null} player
   * @param {(message: RoomMessage) => void} show
   */
  constructor(player, show) {
    this.#player = player;
    this.#show = show;
  }

  /** @param {RoomMessage} message */
  add(message) {
    this.#waiting.push({ message, at: performance.now() });
    this.#showDue();
  }

  /** @param {(message: RoomMessage) => boolean} isUnwanted */
  remove(isUnwanted) {
    this.#waiting = this.#waiting.filter(({ message }) => !isUnwanted(message));
  }

  clear() {
    this.#waiting = [];
  }

  #showDue() {
    clearTimeout(this.#timer);
    const isAdvancing = this.#player?.state === 'playing' || this.#player?.state === 'buffering';
    const shown = (isAdvancing ? this.#player?.mediaTime : null) ?? Infinity;
    while (this.#waiting.length > 0) {
      const [{ message, at }] = this.#waiting;
      const mayWait = performance.now() - at < CUE_WAIT_MAX_MS && this.#waiting.length < CUES_MAX;
      if (message.time > shown && mayWait) {
        this.#timer = setTimeout(() => this.#showDue(), CUE_POLL_MS);
        return;
      }
      this.#waiting.shift();
      this.#show(message);
    }
  }
}
