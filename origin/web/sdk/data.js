// Holds a stream's events until their frames are shown, and keeps the state of each track.

/** @import { DataEvent, EventMessage } from './types.js' */

/** A minute of events at the default limit. */
const HISTORY_MAX = 6000;
/** Dates in playlists are whole milliseconds. */
const ROUNDING_MS = 2;

/** Two angles may use the same id. @param {EventMessage} message */
const keyOf = ({ id, track }) => id + track;

/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

export class DataFeed {
  /**
   * All that have arrived, with captions and with each repeat of the state.
   * @type {EventMessage[]}
   */
  history = [];
  /** @type {Record<string, any>} */
  data = {};
  /** @type {EventMessage[]} */
  #waiting = [];
  /** @type {Map<string, EventMessage>} */
  #states = new Map();
  /**
   * The keys of the events that have fired; null until the first frame.
   * @type {Set<string> | null}
   */
  #fired = null;
  #onEvent;

  /** @param {(event: DataEvent) => void} onEvent */
  constructor(onEvent) {
    this.#onEvent = onEvent;
  }

  /** @param {EventMessage[]} messages */
  add(messages) {
    for (const list of [this.history, this.#waiting]) {
      list.push(...messages);
      list.splice(0, list.length - HISTORY_MAX);
      list.sort((a, b) => a.due - b.due);
    }
  }

  /**
   * After a jump in time: the next frame counts as the first.
   * @param {EventMessage[]} history what still holds there
   */
  restart(history = []) {
    this.history = history;
    this.#waiting = [...history];
    this.#fired = null;
  }

  /** Tells the page that all state is gone. */
  clear() {
    this.restart();
    this.advance(0);
    this.restart();
  }

  /** @param {number} time the capture time on screen */
  advance(time) {
    const count = this.#waiting.findIndex(({ due }) => due > time + ROUNDING_MS);
    const due = this.#waiting.splice(0, count < 0 ? Infinity : count).filter((message) => !isText(message));
    if (this.#fired) {
      this.#fire(due, this.#fired);
      return;
    }
    // At the first frame only the newest states fire. The other events of the past count as fired.
    const states = this.#newestStates(due);
    const fired = new Set(due.map(keyOf));
    for (const message of states) fired.delete(keyOf(message));
    this.#fired = fired;
    this.#fire(states, fired);
  }

  /**
   * Each track's last state in `messages`. A known state that they do not repeat is gone, and so has null as its data.
   * @param {EventMessage[]} messages
   */
  #newestStates(messages) {
    const gone = [...this.#states.values()].map((message) => ({ ...message, id: 0, data: null }));
    const states = [...gone, ...messages.filter(({ state }) => state)];
    const byTrack = new Map(states.map((message) => [message.track, message]));
    return [...byTrack.values()];
  }

  /**
   * @param {EventMessage[]} messages
   * @param {Set<string>} fired the keys of those that must not fire again
   */
  #fire(messages, fired) {
    for (const message of messages) {
      const { id, track, at, state, format, data = null } = message;
      if (fired.has(keyOf(message)) || this.#states.get(track)?.id === id) continue;
      fired.add(keyOf(message));
      if (fired.size > HISTORY_MAX) {
        const [oldest] = fired;
        fired.delete(oldest);
      }
      if (state) {
        if (data === null) this.#states.delete(track);
        else this.#states.set(track, message);
        this.data = Object.fromEntries([...this.#states].map(([name, newest]) => [name, newest.data]));
      }
      const isBase64 = format && typeof data === 'string';
      this.#onEvent({ id, track, at, data: isBase64 ? fromBase64(data) : data });
    }
  }
}

/** @param {EventMessage} message */
export const isText = ({ format }) => format === 'caption' || format === 'screen';
