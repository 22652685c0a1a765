// The earlier interface of the WHIP client, for pages that load `/assets/js/publisher.js`. New ones use
// `/sdk/publisher.js`.
import { Publisher as LibraryPublisher } from '../sdk/publishing.js';
import { tokenOfPage } from './address.js';

/** @import { Encoding } from '../sdk/publisher-types.js' */
/** @import { Servers } from '../sdk/servers.js' */

export { sendableCodecs } from '../sdk/encodings.js';

export class Publisher {
  #publisher;
  #servers;
  #followsCluster = false;

  /**
   * @param {string} stream
   * @param {() => void} onChange
   * @param {Servers} servers the nodes to publish to, in order of preference
   */
  constructor(stream, onChange, servers) {
    this.#servers = servers;
    this.#publisher = new LibraryPublisher({ src: `${servers.list[0].url}/${stream}`, token: tokenOfPage() });
    this.#publisher.addEventListener('state', () => onChange());
  }

  get phase() {
    return this.#publisher.state.replace('reconnecting', 'retrying');
  }

  get message() {
    return this.#publisher.message;
  }

  get stats() {
    return this.#publisher.stats;
  }

  get reconnects() {
    return this.#publisher.reconnects;
  }

  get running() {
    return this.#publisher.running;
  }

  get location() {
    return this.#publisher.location;
  }

  /** Lets it use the cluster's other origins too, unless it was given several. */
  async followCluster() {
    this.#followsCluster = !this.#servers.several;
  }

  /**
   * Publishes until stopped or refused.
   * @param {MediaStream} stream
   * @param {Partial<Encoding>} options
   */
  async start(stream, { codec, bitrate, fps, layers }) {
    const publisher = this.#publisher;
    if (publisher.running) return;
    const servers = this.#followsCluster ? [] : this.#servers.list.map(({ url }) => url);
    publisher.configure({ stream, servers, codec, bitrate, fps, layers });
    publisher.start();
    while (publisher.running) {
      await new Promise((resolve) => publisher.addEventListener('state', resolve, { once: true }));
    }
  }

  stop() {
    this.#publisher.stop();
  }

  async measure() {
    // `stats` is renewed every second by itself.
  }
}
