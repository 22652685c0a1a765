// A presenter: the library's publisher on the world's page.
import { Publisher } from '../../../origin/web/sdk/publishing.js';
import { record } from './world.mjs';

export class Presenter {
  #clock;

  /** `options` are the publisher's. */
  constructor({ clock, src }, options = {}) {
    this.#clock = clock;
    this.publisher = new Publisher({ src, ...options });
    this.seen = record(this.publisher);
  }

  /** The codes of the publisher's present problems. */
  get problems() {
    return this.publisher.problems.map(({ code }) => code);
  }

  reaches(state, withinMs) {
    return this.#clock.until(`the publisher is ${state}`, () => this.publisher.state === state, withinMs);
  }

  /** Starts, and passes time until the publisher is live. Rejects as `start` does. */
  async goLive() {
    await this.#clock.settle(this.publisher.start());
    return this;
  }
}
