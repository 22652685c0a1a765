// Keeps an idle WHEP session at a second node, so that a player whose node fails needs no handshake.
import { Connection } from './connection.js';
import { messageOf } from './request.js';
import { lost } from './session.js';
import { firstOf, nextEvent, pause } from './waiting.js';

/** @import { Server } from './servers.js' */
/** @import { EngineContext } from './types.js' */

/** The wait before the first session, so that the player starts undisturbed, and between later ones. */
const FIRST_AFTER_MS = 1000;
const AGAIN_AFTER_MS = 10_000;
/** A standby's node that does not answer in this time may have failed too. */
const RESUME_MS = 1000;

export class Standby extends EventTarget {
  /** @type {{connection: Connection, server: Server} | null} */
  #ready = null;
  #context;
  #current;
  #open;

  /**
   * @param {EngineContext} context
   * @param {Connection} current the connection that plays
   * @param {(connection: Connection, server: Server, signal: AbortSignal) => Promise<void>} open
   */
  constructor(context, current, open) {
    super();
    this.#context = context;
    this.#current = current;
    this.#open = open;
  }

  /** Starts the idle session's media, since the current node has fallen silent or has failed. */
  wake() {
    this.dispatchEvent(new Event('wake'));
  }

  get isReady() {
    return this.#ready !== null;
  }

  /**
   * Keeps a session until `signal` aborts. Resolves with it once it has been woken and has media, unless the current
   * connection has recovered by then.
   * @param {AbortSignal} signal
   */
  async run(signal) {
    const { route, status } = this.#context;
    await pause(FIRST_AFTER_MS, signal);
    for (let failures = 0; !signal.aborted;) {
      const others = route.otherServers();
      if (!status.wantsStandby || others.length === 0) {
        await pause(AGAIN_AFTER_MS / 5, signal);
        continue;
      }
      const next = { connection: new Connection(), server: others[failures % others.length] };
      try {
        if (await this.#standBy(next, signal)) return next;
      } catch (error) {
        failures += 1;
        if (!signal.aborted) console.info(`no standby at ${next.server.name}:`, messageOf(error));
      }
      this.#ready = null;
      next.connection.session.end();
      this.dispatchEvent(new Event('gone'));
      await pause(AGAIN_AFTER_MS * (0.5 + Math.random()), signal);
    }
    return null;
  }

  /**
   * Whether this session is to replace the current one.
   * @param {{connection: Connection, server: Server}} next
   * @param {AbortSignal} signal
   */
  async #standBy(next, signal) {
    const { connection, server } = next;
    await this.#open(connection, server, signal);
    this.#ready = next;
    const done = new AbortController();
    const woken = nextEvent(this, ['wake'], firstOf([signal, done.signal])).then(() => null);
    const reason = await Promise.race([lost(connection.pc), woken]);
    done.abort();
    signal.throwIfAborted();
    if (reason) throw new Error(`the connection is ${reason}`);
    const { progress } = this.#current;
    await connection.session.resume(firstOf([signal, AbortSignal.timeout(RESUME_MS)]));
    await connection.waitForMedia(signal);
    return this.#current.progress === progress;
  }
}
