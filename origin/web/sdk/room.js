// A stream's room: bids, chat, polls and reactions, shown in step with a player.
import { Cues } from './cues.js';
import { PlayerError } from './errors.js';
import { RoomLink } from './room-link.js';

/** @import { Emitter, Receipt, RoomEvents, RoomMessage, RoomOptions, RoomState, TokenSource } from './types.js' */
/** @import { ReplayOptions } from './types.js' */

export { PlayerError };

/** Kinds that do not wait for the video: bidders need the current price. */
const IMMEDIATE = [
  'lot',
  'bid',
  'sale',
  'standing',
  'retraction',
  'book',
  'paddle-taken',
  'notice',
  'purchase',
  'slow-mode',
];
const STALE_REPLAY_MS = 3000;

const RoomBase = /** @type {new () => Emitter<RoomEvents>} */ (EventTarget);

/**
 * Events, each with its `detail`: one per kind of message (`lot`, `bid`, `chat`, …), `message` for all of
 * them, `state` and `error`. After `reset`, the room's state and recent history come again.
 */
export class Room extends RoomBase {
  /** @type {RoomState} */
  state = 'connecting';
  /**
   * Who the node takes this client for, and what it may do.
   * @type {{subject: string | null, rights: string[]}}
   */
  client = { subject: null, rights: [] };
  #options;
  #link;
  #cues;
  #closed = new AbortController();

  /**
   * Connects at once.
   * @param {RoomOptions} options
   */
  constructor(options) {
    super();
    this.#options = options;
    this.#cues = new Cues(options.player ?? null, (message) => this.#show(message));
    this.#link = new RoomLink(
      { ...options },
      {
        onMessage: (message) => this.#receive(message),
        onRights: (rights) => {
          this.client = { ...this.client, rights };
        },
        onLost: (error) => {
          this.#setState(error?.fatal ? 'failed' : 'reconnecting');
          if (error) this.#emit('error', error);
        },
      },
    );
    // The player is the first to notice that a node is gone.
    options.player?.addEventListener('state', () => this.#link.check(), { signal: this.#closed.signal });
    // Deferred, so that listeners can be added first.
    queueMicrotask(() => this.#link.run(this.#closed.signal));
  }

  /** The node's clock, in milliseconds since 1970: for countdowns. */
  get time() {
    return this.#link.time;
  }

  /** The base URL of the node in use, for HTTP requests that follow the room. Null until it starts to connect. */
  get node() {
    return this.#link.node;
  }

  /** Finds out soon whether that node is still there, and moves to another if not. */
  check() {
    this.#link.check();
  }

  /**
   * A fresh one of the same subject keeps the connection. With any other the room connects again, also if it was refused.
   * @param {TokenSource} token
   */
  set token(token) {
    if (!this.#link.replaceToken(token) || this.state !== 'failed') return;
    this.#setState('connecting');
    this.#link.run(this.#closed.signal);
  }

  /**
   * @param {string} lot
   * @param {number} amount in minor units, such as cents
   */
  bid(lot, amount) {
    return this.send({ kind: 'bid', lot, amount, shown: this.#options.player?.mediaTime });
  }

  /**
   * Leaves a maximum, up to which the house bids for this client. The receipt has the amount that is kept.
   * @param {string} lot an open or a waiting lot of a sale
   * @param {number} amount in minor units
   */
  maxBid(lot, amount) {
    return this.send({ kind: 'max-bid', lot, amount });
  }

  /**
   * Takes this client's maximum back.
   * @param {string} lot a waiting lot of a sale
   */
  cancelMax(lot) {
    return this.send({ kind: 'cancel-max', lot });
  }

  /**
   * @param {string} poll
   * @param {number | string} choice its index or its text
   */
  vote(poll, choice) {
    return this.send({ kind: 'vote', poll, choice });
  }

  /** @param {string} text */
  chat(text) {
    return this.send({ kind: 'chat', text });
  }

  /** @param {string} text */
  ask(text) {
    return this.send({ kind: 'question', text });
  }

  /** @param {string} question the `question` of its message */
  upvote(question) {
    return this.send({ kind: 'upvote', question });
  }

  /**
   * Not repeated, and without a receipt.
   * @param {string} name
   */
  react(name) {
    this.#link.write({ kind: 'reaction', name });
  }

  /**
   * Repeats a message, at any node, until it has a receipt. Rejects with `no-answer` if none comes.
   * @param {Record<string, unknown>} message
   * @returns {Promise<Receipt>}
   */
  send(message) {
    if (this.state === 'closed' || this.state === 'failed') return Promise.reject(new PlayerError('not-connected'));
    return this.#link.send(message);
  }

  close() {
    this.#closed.abort();
    this.#cues.clear();
    this.#setState('closed');
  }

  /** @param {RoomMessage} message */
  #receive(message) {
    if (message.kind === 'welcome') {
      this.client = { subject: message.subject, rights: message.rights };
      this.#setState('open');
    } else if (message.kind === 'gap') {
      this.#cues.clear();
      this.#emit('reset', message);
    } else if (message.kind === 'deleted') {
      this.#cues.remove(({ cursor, question }) => message.message === (question ?? cursor));
      this.#show(message);
    } else if ((this.#options.immediate ?? IMMEDIATE).includes(message.kind)) {
      this.#show(message);
    } else {
      this.#cues.add(message);
    }
  }

  /** @param {RoomMessage} message */
  #show(message) {
    if (message.kind === 'replay') this.#startReplay(message);
    this.#emit(message.kind, message);
    this.#emit('message', message);
  }

  /** @param {RoomMessage} message */
  #startReplay(message) {
    const { player, replays = true } = this.#options;
    if (!replays || player?.state !== 'playing') return;
    // The room's history has old replays, which must not start.
    const isRecent = message.time > (player.mediaTime ?? 0) - STALE_REPLAY_MS;
    if (isRecent) player.replay?.(/** @type {ReplayOptions} */ (message));
  }

  /** @param {RoomState} state */
  #setState(state) {
    if (state === this.state) return;
    this.state = state;
    this.#emit('state', { state });
  }

  /**
   * @param {string} type
   * @param {unknown} detail
   */
  #emit(type, detail) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}
