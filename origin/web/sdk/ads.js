// A player's ads: the video elements, which last as long as the player, and the breaks of the current run.
import { AD_VIDEOS, Interstitials } from './interstitials.js';
import { SpareVideos } from './spare-videos.js';

/** @import { Player } from './player.js' */
/** @import { Emit } from './types.js' */

export class Ads {
  #elements = new SpareVideos(AD_VIDEOS);
  /** @type {Interstitials | null} */
  #interstitials = null;
  #player;
  #emit;

  /**
   * @param {Player} player
   * @param {Emit} emit
   */
  constructor(player, emit) {
    this.#player = player;
    this.#emit = emit;
  }

  /** The ad on screen, with the element that plays it. */
  get current() {
    const showing = this.#interstitials?.current;
    return showing ? { ...showing.slot.ad, video: showing.video } : null;
  }

  /** Where the coming ads are loaded from. */
  get addresses() {
    return this.#interstitials?.addresses ?? [];
  }

  /** Prepares the elements to play audio. Call it during a gesture. */
  unlockAudio() {
    this.#elements.unlock();
  }

  /**
   * Plays the stream's breaks until `signal` aborts. Further calls do nothing until `reset`.
   * @param {string} stream
   * @param {AbortSignal} signal
   */
  follow(stream, signal) {
    if (this.#interstitials) return;
    this.#interstitials = new Interstitials(this.#player, this.#elements, (detail) => this.#emit('ad', detail));
    this.#interstitials.follow(stream, signal);
  }

  reset() {
    this.#interstitials = null;
  }

  reportClick() {
    this.#interstitials?.report('click');
  }
}
