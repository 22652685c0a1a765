// A node as the library sees it: its routes, and the ways in which it fails.
import { answerLive, answerRecorded } from './hls.mjs';
import { neverAnswer, refuseConnection } from './network.mjs';
import { Problem, notFound } from './problems.mjs';
import { Signalling } from './signalling.mjs';

export class FakeNode {
  isDraining = false;
  /** A full node refuses WebRTC sessions. */
  isFull = false;
  /** The node to which it sends new clients on. */
  sendsOnTo = null;
  signalling = new Signalling(this);
  /** While it is down, what becomes of a request. */
  #outage = null;

  constructor(name, cluster) {
    this.name = name;
    this.url = `https://${name}.example`;
    this.cluster = cluster;
  }

  get isUp() {
    return this.#outage === null;
  }

  /** Its open WHIP and WHEP sessions. */
  get sessions() {
    return this.signalling.sessions.filter((session) => session.isOpen);
  }

  /** As by SIGKILL: connections are refused, and its sessions are forgotten without a word to their peers. */
  kill() {
    this.#outage = refuseConnection;
    this.signalling.forget();
  }

  /** As by SIGSTOP: connections stay open and silent. */
  suspend() {
    this.#outage = neverAnswer;
  }

  start() {
    this.#outage = null;
  }

  async answer(request) {
    if (this.#outage) return this.#outage();
    const onward = this.#onwardUrl(request);
    if (onward) return new Response(null, { status: 307, headers: { location: onward } });
    const response = await this.#route(request).catch((error) => {
      if (error instanceof Problem) return error.toResponse();
      // The library would take a mistake in a fake for a network error.
      process.nextTick(() => {
        throw error;
      });
    });
    return this.#outage ? this.#outage() : response;
  }

  /** As in `origin/capabilities/placement`, except that the token stands for its ticket. */
  #onwardUrl({ method, url }) {
    const isStart = !url.pathname.includes('/-/') && (method === 'POST' || url.pathname.endsWith('/index.m3u8'));
    const redirects = Number(url.searchParams.get('redirects'));
    if (!this.sendsOnTo || !isStart || redirects >= 2 || url.searchParams.has('standby')) return null;
    const onward = new URL(url.pathname + url.search, this.sendsOnTo.url);
    onward.searchParams.set('redirects', redirects + 1);
    return onward.href;
  }

  async #route(request) {
    const [, root, stream, rest] = /^\/(\w+)\/?(.*?)(?:\/-\/(.*))?$/.exec(request.url.pathname);
    const call = { ...request, stream, rest, query: Object.fromEntries(request.url.searchParams) };
    switch (root) {
      case 'healthz':
        return Response.json({ status: 'ok' });
      case 'readyz':
        return this.isDraining
          ? Response.json({ status: 'draining' }, { status: 503 })
          : Response.json({ status: 'ok' });
      case 'play':
      case 'publish':
        return Response.json(this.#status(root, call));
      case 'whep':
        return this.signalling.answer('play', call);
      case 'whip':
        return this.signalling.answer('publish', call);
      case 'hls':
        return answerLive(this.cluster, call);
      case 'vod':
        return answerRecorded(this.cluster, call);
      case 'rooms':
        this.cluster.access.authorize(call.query.token, 'play', stream);
        return Response.json({ kind: 'pong' });
      default:
        throw notFound();
    }
  }

  /** As in `origin/src/http/api/page_status.rs`. */
  #status(action, { stream, query }) {
    const { cluster } = this;
    const { expiresAt } = cluster.access.authorize(query.token, action, stream);
    const broadcast = cluster.broadcasts.get(stream);
    return {
      state: broadcast ? 'live' : null,
      time: new Date(cluster.now()).toISOString(),
      target_latency_ms: null,
      has_video: broadcast?.kinds.includes('video') ?? false,
      languages: [],
      recorded_from: broadcast?.isRecorded ? new Date(broadcast.startedAt).toISOString() : null,
      access_left_ms: expiresAt === Infinity ? null : expiresAt - Date.now(),
      standby: cluster.config.standby,
      has_ads: false,
      publisher: action === 'publish' ? this.#describePublisher(stream) : null,
      nodes: query.nodes && cluster.nodes.map((node) => this.#describeNode(node)),
      ...cluster.status,
    };
  }

  #describePublisher(stream) {
    const session = this.cluster.publisherOf(stream);
    if (!session) return null;
    return { id: session.id.slice(0, 8), sending: session.node === this ? session.hasSent : null };
  }

  #describeNode(node) {
    const running = node.isDraining ? 'draining' : 'up';
    const state = node.isUp ? running : 'down';
    return { this: node === this, name: node.name, role: 'origin', region: 'default', state, http: [node.url] };
  }
}
