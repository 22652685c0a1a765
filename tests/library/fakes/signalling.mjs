// A node's WHIP and WHEP sessions, as in `origin/capabilities/webrtc/src/signalling.rs`.
import { delay } from './clock.mjs';
import * as problems from './problems.mjs';

const STREAM_POLL_MS = 100;

/** Of all nodes, by id. An answer names the id, so that a peer connection finds its other end. */
const allSessions = new Map();

export const sessionOfAnswer = (sdp) => allSessions.get(/^o=- (\w+)/m.exec(sdp)[1]);

class Session {
  id = String(allSessions.size + 1)
    .padStart(8, '0')
    .padEnd(32, 'a');
  /** `open`; `closed` once the node has ended it; `forgotten` once the node has died. */
  state = 'open';
  isConnected = false;
  /** Whether a publisher's first frame has arrived. */
  hasSent = false;
  /** The answer to requests about it, once it has ended. */
  refusal = problems.noSuchSession;
  #expiry;

  constructor(node, { action, stream, grant, isStandby }) {
    Object.assign(this, { node, action, stream, isStandby });
    this.takeGrant(grant);
    allSessions.set(this.id, this);
  }

  get isOpen() {
    return this.state === 'open';
  }

  /** The kinds of media that a viewer gets now. */
  get flowingKinds() {
    const broadcast = this.node.cluster.broadcasts.get(this.stream);
    return this.action === 'play' && !this.isStandby && broadcast?.isSending ? broadcast.kinds : [];
  }

  takeGrant(grant) {
    this.grant = grant;
    clearTimeout(this.#expiry);
    if (grant.expiresAt < Infinity) this.#expiry = setTimeout(() => this.end(), grant.expiresAt - Date.now());
  }

  /** A second publisher takes the stream over only with its first frame. */
  receiveFrame() {
    if (this.hasSent) return;
    this.hasSent = true;
    const { cluster } = this.node;
    const previous = cluster.publisherOf(this.stream);
    if (previous === this) return;
    previous?.end(problems.sessionReplaced);
    cluster.publish(this.stream, { sinceMs: 0, publisher: this });
  }

  kick() {
    this.end(problems.sessionKicked);
  }

  end(refusal = problems.noSuchSession) {
    if (!this.isOpen) return;
    this.state = 'closed';
    this.refusal = refusal;
  }
}

export class Signalling {
  /** Those that have ended too. */
  sessions = [];
  #node;

  constructor(node) {
    this.#node = node;
  }

  forget() {
    for (const session of this.sessions.splice(0)) session.state = 'forgotten';
  }

  answer(action, call) {
    return call.rest ? this.#answerAboutSession(action, call) : this.#answerOffer(action, call);
  }

  async #answerOffer(action, { stream, query }) {
    const { cluster, isDraining, isFull } = this.#node;
    const grant = cluster.access.authorize(query.token, action, stream);
    const isStandby = query.standby === '1';
    if (isDraining && (isStandby || action === 'publish')) throw problems.shuttingDown();
    if (isFull) throw problems.limitReached();
    if (action === 'play') await this.#awaitStream(stream, Number(query.wait ?? 0));
    const isTaken = cluster.publisherOf(stream) !== null;
    if (action === 'publish' && isTaken && !cluster.config.replaces) throw problems.streamBusy(stream);

    const session = new Session(this.#node, { action, stream, grant, isStandby });
    this.sessions.push(session);
    if (action === 'publish' && !isTaken) cluster.publish(stream, { sinceMs: 0, publisher: session });
    const location = `/${action === 'play' ? 'whep' : 'whip'}/${stream}/-/${session.id}`;
    const headers = { 'content-type': 'application/sdp', location, etag: '"1"' };
    return new Response(`v=0\r\no=- ${session.id} 1 IN IP4 0.0.0.0\r\n`, { status: 201, headers });
  }

  async #awaitStream(stream, seconds) {
    const deadline = Date.now() + seconds * 1000;
    while (!this.#node.cluster.broadcasts.has(stream)) {
      if (Date.now() >= deadline) throw problems.noSuchStream(stream);
      await delay(STREAM_POLL_MS);
    }
  }

  #answerAboutSession(action, { method, stream, rest, query, body }) {
    const { access } = this.#node.cluster;
    const [id, resource] = rest.split('/');
    const session = this.sessions.find((one) => one.id === id);
    if (!session) throw problems.noSuchSession();
    if (!session.isOpen) throw session.refusal();
    if (resource === 'token') {
      session.takeGrant(access.renew(session.grant, JSON.parse(body).token, action, stream));
      return new Response(null, { status: 204 });
    }
    access.authorize(query.token, action, stream);
    if (resource === 'resume') session.isStandby = false;
    if (method === 'DELETE') session.end();
    return new Response(null, { status: method === 'DELETE' ? 200 : 204 });
  }
}
