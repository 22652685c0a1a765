// A viewer: the library's player on the world's page.
import { Player } from '../../../origin/web/sdk/player.js';
import { record } from './world.mjs';

export class Viewer {
  #clock;

  /** Starts to play. `options` are the player's. */
  constructor({ clock, src }, options = {}) {
    this.#clock = clock;
    this.video = document.createElement('video');
    document.body.append(this.video);
    this.player = new Player(this.video, { src, ...options });
    this.seen = record(this.player);
    this.player.play();
  }

  /** The longest time between two frames so far. */
  get longestFreezeMs() {
    const times = this.video.frameTimes;
    return Math.max(...times.slice(1).map((time, index) => time - times[index]));
  }

  /** A list that gets the `detail` of each further event of this type. */
  collect(type) {
    const details = [];
    this.player.addEventListener(type, ({ detail }) => details.push(detail));
    return details;
  }

  reaches(state, withinMs) {
    return this.#clock.until(`the player is ${state}`, () => this.player.state === state, withinMs);
  }

  /** Passes time until it has shown some more frames, from `node` if that is given. */
  async plays({ node, withinMs } = {}) {
    const { player, video } = this;
    const hasMoved = () => !node || player.route?.server.url === node.url;
    await this.#clock.until(`the player has moved to ${node?.name}`, hasMoved, withinMs);
    const enough = video.frameTimes.length + 3;
    const isPlaying = () => player.state === 'playing' && video.frameTimes.length >= enough;
    await this.#clock.until('the player shows frames', isPlaying, withinMs);
  }
}
