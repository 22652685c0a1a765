// Nodes that serve the same streams.
import { Access } from './access.mjs';
import { FakeNode } from './node.mjs';

/** One run of a stream. */
class Broadcast {
  kinds = ['video', 'audio'];
  /** False while its publisher is away. Only WebRTC viewers notice. */
  isSending = true;
  isRecorded = false;
  /** The WHIP session, if the library publishes it. */
  publisher = null;

  constructor(startedAt) {
    this.startedAt = startedAt;
  }
}

export class Cluster {
  /** By the stream's name. */
  broadcasts = new Map();
  /** How far the nodes' clocks are ahead of the page's. */
  clockAheadMs = 0;
  /** Members that a test adds to every stream's status, such as `has_ads`. */
  status = {};

  /** `standby` is `[webrtc] standby`, and `replaces` is `[ingest] policy = "replace"`. */
  constructor(network, { nodes = 1, needsTokens = false, standby = false, replaces = false } = {}) {
    this.access = new Access(needsTokens);
    this.config = { standby, replaces };
    this.nodes = Array.from({ length: nodes }, (_, index) => new FakeNode(`node-${index + 1}`, this));
    for (const node of this.nodes) network.hosts.set(node.url, node);
  }

  now() {
    return Date.now() + this.clockAheadMs;
  }

  /** Makes a stream live, as if an encoder had published it for `sinceMs`. */
  publish(stream, { sinceMs = 10_000, ...properties } = {}) {
    const broadcast = Object.assign(new Broadcast(this.now() - sinceMs), properties);
    this.broadcasts.set(stream, broadcast);
    return broadcast;
  }

  /** Ends a stream, and its viewers' sessions. */
  end(stream) {
    this.broadcasts.delete(stream);
    const sessions = this.nodes.flatMap((node) => node.signalling.sessions);
    for (const session of sessions) if (session.stream === stream) session.end();
  }

  /** The WHIP session that has a stream. A node that is down loses its streams. */
  publisherOf(stream) {
    const session = this.broadcasts.get(stream)?.publisher;
    return session?.isOpen && session.node.isUp ? session : null;
  }
}
