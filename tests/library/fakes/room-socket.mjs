// A WebSocket to a node's room, as in `origin/capabilities/room/src/routes/listening.rs`. The room accepts every message.
import { Problem } from './problems.mjs';

const CLOSED_ABNORMALLY = 1006;
const POLICY_VIOLATION = 1008;
const RIGHTS = ['read', 'chat'];

export class FakeRoomSocket extends EventTarget {
  static CONNECTING = 0;
  static OPEN = 1;
  static CLOSED = 3;

  readyState = FakeRoomSocket.CONNECTING;
  #network;
  #node;
  #cluster;
  #stream;
  #grant;
  #expiry;

  constructor(network, address) {
    super();
    this.#network = network;
    setTimeout(() => this.#connect(new URL(address.replace(/^ws/, 'http'))), network.latencyMs);
  }

  send(text) {
    if (!this.#node.isUp) return;
    const { kind, id, token } = JSON.parse(text);
    if (kind === 'ping') this.#deliver({ kind: 'pong' });
    else this.#deliver({ kind: 'receipt', id, ...(kind === 'token' ? this.#renew(token) : { accepted: true }) });
  }

  close(code = 1000) {
    if (this.readyState === FakeRoomSocket.CLOSED) return;
    this.readyState = FakeRoomSocket.CLOSED;
    setTimeout(() => this.dispatchEvent(Object.assign(new Event('close'), { code })));
  }

  /** A browser does not say why a socket was refused. */
  #connect(url) {
    const node = this.#network.hosts.get(url.origin);
    if (!node?.isUp) {
      this.close(CLOSED_ABNORMALLY);
      return;
    }
    this.#node = node;
    this.#cluster = node.cluster;
    this.#stream = url.pathname.replace('/rooms/', '');
    try {
      this.#takeGrant(this.#cluster.access.authorize(url.searchParams.get('token'), 'play', this.#stream));
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      this.close(CLOSED_ABNORMALLY);
      return;
    }
    if (this.readyState === FakeRoomSocket.CONNECTING) this.readyState = FakeRoomSocket.OPEN;
    this.#deliver({ kind: 'welcome', subject: this.#grant.subject, rights: RIGHTS });
    this.#deliver({ kind: 'synced' });
  }

  #renew(token) {
    try {
      this.#takeGrant(this.#cluster.access.renew(this.#grant, token, 'play', this.#stream));
      return { accepted: true, rights: RIGHTS };
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      return { accepted: false, reason: error.document.type };
    }
  }

  #takeGrant(grant) {
    this.#grant = grant;
    clearTimeout(this.#expiry);
    if (grant.expiresAt === Infinity) return;
    this.#expiry = setTimeout(() => this.close(POLICY_VIOLATION), grant.expiresAt - Date.now());
  }

  #deliver(message) {
    const data = JSON.stringify({ cursor: '0', time: this.#cluster.now(), ...message });
    setTimeout(() => {
      if (this.readyState === FakeRoomSocket.OPEN) this.dispatchEvent(Object.assign(new Event('message'), { data }));
    }, this.#network.latencyMs);
  }
}
