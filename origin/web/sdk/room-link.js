// A room's WebSocket: moves to another node without a gap, and repeats unanswered messages.
import { PlayerError, explain } from './errors.js';
import { Outage } from './outage.js';
import { PolicyWatch } from './policy.js';
import { watchOf } from './reachability.js';
import { present } from './renewal.js';
import { DENIED, hasStatus, json, withQuery } from './request.js';
import { Route } from './route.js';
import { serversFor } from './servers.js';
import { sourceOf, randomId } from './source.js';
import { StreamStatus } from './status.js';
import { Token } from './token.js';
import { aborted, backOff, firstOf, nextEvent, pause } from './waiting.js';

/** @import { Servers } from './servers.js' */
/** @import { Receipt, RoomMessage, RoomOptions, TokenSource } from './types.js' */

/** A quiet connection is checked this often. */
const PING_AFTER_MS = 10_000;
/** A connection that is silent for this long, though an answer is due, is replaced. */
const DEAD_AFTER_MS = 7000;
const REPEAT_AFTER_MS = 250;
/** Not longer, since a bidder does not expect an old bid to arrive. */
const GIVE_UP_AFTER_MS = 20_000;
/** Failed connections in a row that are reported as an error. */
const REPORTED_TRIES = 3;
/** The close code of a node that shuts down. */
const SERVICE_RESTART = 1012;

export class RoomLink {
  #options;
  #handlers;
  #status;
  #token;
  /**
   * The token that the node has for the connection.
   * @type {string | null}
   */
  #tokenInUse = null;
  /** @type {Route | null} */
  #route = null;
  /** @type {Outage | null} */
  #outage = null;
  /** Ends the connection, or the wait for the next, when an outage is over. */
  #return = new AbortController();
  /**
   * Null until the node has sent its welcome.
   * @type {WebSocket | null}
   */
  #socket = null;
  #socketEnded = new AbortController();
  /** @type {string | null} */
  #cursor = null;
  /**
   * The id of the cluster that the cursor is from.
   * @type {string | null}
   */
  #cluster = null;
  /** Whether the state and the history have all arrived. */
  #isSynced = false;
  /** @type {PlayerError['code'] | null} */
  #reported = null;
  #receivedAt = 0;
  /** @type {{since: number, done: () => void} | null} */
  #expecting = null;
  /** @type {Map<string, {message: {id: string, kind?: string}, tries: number, resolve: (receipt: Receipt) => void}>} */
  #unanswered = new Map();

  /**
   * @param {RoomOptions} options
   * @param {object} handlers
   * @param {(message: RoomMessage) => void} handlers.onMessage
   * @param {(error: PlayerError | null) => void} handlers.onLost
   * @param {(rights: string[]) => void} handlers.onRights those of a fresh token
   */
  constructor(options, handlers) {
    this.#options = options;
    this.#handlers = handlers;
    this.#token = new Token(options.token);
    this.#status = new StreamStatus({ src: options.src }, this.#token);
    this.#token.addEventListener('fresh', () => this.#renew());
  }

  get time() {
    return this.#status.time();
  }

  get node() {
    return this.#route?.server.url ?? null;
  }

  /**
   * Returns whether that may overcome a refusal.
   * @param {TokenSource} token
   */
  replaceToken(token) {
    return this.#token.replace(token);
  }

  /** Gives the connection the fresh token. If the node refuses, as for another subject, a new connection gets it. */
  async #renew() {
    const socket = this.#socket;
    const token = this.#token.value;
    if (!socket) return;
    const send = async () => {
      const answer = await this.send({ kind: 'token', token });
      if (answer.kind === 'error') throw new Error(answer.detail);
      return answer;
    };
    const receipt = token ? await present(this.#token, send, this.#socketEnded.signal) : null;
    if (socket !== this.#socket || token !== this.#token.value) return;
    if (!receipt?.accepted) {
      socket.close();
      return;
    }
    this.#tokenInUse = token;
    this.#handlers.onRights(receipt.rights);
  }

  /**
   * Stays connected until `signal` aborts or the node refuses.
   * @param {AbortSignal} signal
   */
  async run(signal) {
    const ended = new AbortController();
    try {
      await this.#stayConnected(firstOf([signal, ended.signal]));
    } catch (error) {
      if (!signal.aborted) this.#handlers.onLost(Object.assign(explain(error), { fatal: true }));
    } finally {
      ended.abort();
    }
  }

  /** @param {AbortSignal} signal */
  async #stayConnected(signal) {
    const options = this.#options;
    const { base, stream, token } = sourceOf(options);
    if (token && !this.#token.value && !this.#token.hasFunction) this.#token.replace(token);
    const awaitToken = () => this.#token.ready(signal, (reason) => this.#report(new PlayerError('no-token', reason)));
    await awaitToken();
    if (signal.aborted) return;
    const servers = serversFor(base, options.servers);
    const route = new Route(servers);
    this.#route = route;
    route.start();
    signal.addEventListener('abort', () => route.stop());
    const outage = this.#watchOutages(route, signal);
    this.#watchPolicy(servers, signal);
    this.#status.follow({ stream, route, servers, report: () => null }, signal);
    let mayAskAgain = false;
    for (let tries = 0; ; tries += 1) {
      const { server } = route;
      this.#tokenInUse = this.#token.value;
      const url = withQuery(`${server.url}/rooms/${stream}`, { token: this.#tokenInUse, name: options.name });
      this.#return = new AbortController();
      const until = firstOf([signal, this.#return.signal]);
      const { hasOpened, code } = await this.#listen(url, firstOf([until, route.leaving]));
      if (signal.aborted) return;
      if (!until.aborted) outage.check();
      if (hasOpened) {
        tries = 0;
        mayAskAgain = this.#token.hasFunction;
        this.#reported = null;
      }
      this.#handlers.onLost(null);
      if (tries === REPORTED_TRIES && !this.#reported)
        this.#report(new PlayerError('unreachable', 'no WebSocket opens'));
      if (route.server !== server || until.aborted) continue;
      const refusal = hasOpened ? null : await Promise.race([this.#refusalOf(url, signal), aborted(until)]);
      // A device that has slept has missed the renewal.
      if (hasStatus(refusal, ...DENIED) && mayAskAgain) {
        mayAskAgain = false;
        this.#token.discard();
        await awaitToken();
      } else if (refusal && this.#tokenInUse === this.#token.value) {
        throw refusal;
      }
      if (!until.aborted) await route.findServer(code === SERVICE_RESTART || !hasOpened ? server : null);
      if (route.server === server || tries > 0) await pause(backOff(tries), until);
      if (signal.aborted) return;
    }
  }

  /**
   * @param {Route} route
   * @param {AbortSignal} signal
   */
  #watchOutages(route, signal) {
    const owner = { roundTripMs: () => this.#status.roundTripMs, onReturn: () => this.#return.abort() };
    this.#outage = new Outage(route, owner, signal);
    return this.#outage;
  }

  /**
   * @param {Servers} servers
   * @param {AbortSignal} signal
   */
  #watchPolicy(servers, signal) {
    const policy = new PolicyWatch(
      () => servers.list.map(({ url }) => url),
      (reason, directive) => {
        // The other directives concern the page's player.
        if (!this.#socket && directive === 'connect-src') this.#report(new PlayerError('blocked-by-policy', reason));
      },
    );
    policy.start(signal);
  }

  /**
   * Reports each cause of an outage once.
   * @param {PlayerError} error
   */
  #report(error) {
    this.#handlers.onLost(error.code === this.#reported ? null : error);
    this.#reported = error.code;
  }

  /**
   * Browsers hide why a WebSocket was refused, so this asks by HTTP.
   * @param {string} url
   * @param {AbortSignal} signal
   */
  #refusalOf(url, signal) {
    return json(url, { method: 'POST', body: '{"kind":"ping"}' }).then(
      () => null,
      (error) => {
        const explained = explain(error);
        if (explained.code === 'access-unavailable' && !signal.aborted) this.#report(explained);
        return hasStatus(error, 400, 404, 413, ...DENIED) ? error : null;
      },
    );
  }

  /**
   * Runs one connection to its end.
   * @param {string} url
   * @param {AbortSignal} signal
   */
  async #listen(url, signal) {
    if (!this.#isSynced && this.#cursor !== null) this.#receive({ kind: 'gap', cursor: '', time: this.time });
    const socket = new WebSocket(
      withQuery(url.replace(/^http/, 'ws'), { after: this.#cursor, lots: this.#options.lots }),
    );
    const ended = new AbortController();
    this.#socketEnded = ended;
    let code = 0;
    socket.addEventListener(
      'close',
      (event) => {
        code = event.code;
      },
      { signal: ended.signal },
    );
    socket.addEventListener(
      'message',
      ({ data }) => {
        const message = JSON.parse(data);
        if (message.kind === 'welcome') this.#socket = socket;
        if (message.kind === 'welcome' && !this.#mayResumeIn(message.cluster)) ended.abort();
        else this.#receive(message);
      },
      { signal: ended.signal },
    );
    this.#expect();
    const timer = setInterval(() => {
      const now = performance.now();
      if (now - (this.#expecting?.since ?? now) > DEAD_AFTER_MS) ended.abort();
      else if (now - this.#receivedAt > PING_AFTER_MS) this.check();
      if (this.#socket && this.#expecting && watchOf(url)) this.#endIfLost(ended);
    }, 1000);
    await nextEvent(socket, ['close'], firstOf([signal, ended.signal]));
    const hasOpened = this.#socket !== null;
    clearInterval(timer);
    ended.abort();
    socket.close();
    this.#socket = null;
    this.#expectNothing();
    return { hasOpened, code };
  }

  /**
   * Ends a silent connection early if the page's player is looking for the node too. Until then its prices look current.
   * @param {AbortController} ended
   */
  async #endIfLost(ended) {
    await this.#outage?.check();
    if (this.#outage?.isOn && this.#expecting) ended.abort();
  }

  /**
   * A cluster that was restored from a backup lacks some of what has come, so all must come again.
   * @param {string | undefined} cluster older nodes do not name theirs
   */
  #mayResumeIn(cluster) {
    const isAnother = Boolean(cluster && this.#cluster && cluster !== this.#cluster);
    this.#cluster = cluster ?? this.#cluster;
    if (isAnother) this.#isSynced = false;
    return !isAnother;
  }

  /** @param {RoomMessage} message */
  #receive(message) {
    const { kind } = message;
    this.#receivedAt = performance.now();
    this.#route?.noteActivity();
    this.#outage?.end();
    this.#expectNothing();
    if (kind === 'receipt' || kind === 'error') {
      this.#takeAnswer(/** @type {Receipt} */ (message));
    } else if (kind === 'welcome') {
      // All unanswered messages are sent again, except a token, which was meant for the last connection.
      for (const [id, asked] of this.#unanswered) if (asked.message.kind !== 'token') this.#try(id);
      this.#handlers.onMessage(message);
      if (this.#tokenInUse !== this.#token.value) this.#renew();
    } else if (kind !== 'pong') {
      this.#cursor = kind === 'gap' ? null : message.cursor;
      this.#isSynced = kind === 'synced' || (this.#isSynced && kind !== 'gap');
      this.#handlers.onMessage(message);
    }
  }

  /** @param {Receipt} answer */
  #takeAnswer(answer) {
    const asked = this.#unanswered.get(answer.id);
    // A repeat that hits the rate limit does not tell whether the first try has counted.
    const isUndecided = answer.kind === 'error' || (answer.reason === 'too-many' && Number(asked?.tries) > 1);
    // A token is in no hurry, so `present` repeats it more slowly.
    if (isUndecided && asked?.message.kind !== 'token') {
      setTimeout(() => this.#try(answer.id), REPEAT_AFTER_MS);
    } else {
      asked?.resolve(answer);
    }
  }

  /** Finds out soon whether the node is still there. */
  check() {
    if (!this.#expecting) this.write({ kind: 'ping' });
  }

  /**
   * Sends a message once, if there is a connection.
   * @param {object} message
   */
  write(message) {
    if (this.#socket?.readyState !== WebSocket.OPEN) return false;
    this.#socket.send(JSON.stringify(message));
    this.#expect();
    return true;
  }

  /**
   * @param {object} message
   * @returns {Promise<Receipt>}
   */
  async send(message) {
    const id = randomId();
    /** @type {number | undefined} */
    let timer;
    try {
      return await new Promise((resolve, reject) => {
        timer = setTimeout(() => reject(new PlayerError('no-answer')), GIVE_UP_AFTER_MS);
        this.#unanswered.set(id, { message: { ...message, id }, tries: 0, resolve });
        this.#try(id);
      });
    } finally {
      clearTimeout(timer);
      this.#unanswered.delete(id);
    }
  }

  /** @param {string} id */
  #try(id) {
    const asked = this.#unanswered.get(id);
    if (asked && this.write(asked.message)) asked.tries += 1;
  }

  /** While an answer is due, the route probes a silent node. */
  #expect() {
    if (this.#route) this.#expecting ??= { since: performance.now(), done: this.#route.trackRequest() };
  }

  #expectNothing() {
    this.#expecting?.done();
    this.#expecting = null;
  }
}
