// Holds a stream's events until their frames are shown, and keeps the state of each track.

/** @import { DataEvent, EventMessage } from './types.js' */

/** A minute of events at the default limit. */
const HISTORY_MAX = 6000;
/** Dates in playlists are whole milliseconds. */
const ROUNDING_MS = 2;

/** Two angles may use the same id. @param {EventMessage} message */
const keyOf = ({ id, track }) => id + track;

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
   * Null until the first frame.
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
    [this.history, this.#waiting, this.#fired] = [history, [...history], null];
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
    let due = this.#waiting.splice(0, count < 0 ? Infinity : count).filter((one) => !isText(one));
    let fired = this.#fired;
    if (!fired) {
      // Of the past only the state matters, and one that is not repeated is gone.
      fired = this.#fired = new Set(due.map(keyOf));
      const gone = [...this.#states.values()].map((one) => ({ ...one, id: 0, data: null }));
      const states = new Map([...gone, ...due.filter(({ state }) => state)].map((one) => [one.track, one]));
      due = [...states.values()];
      for (const one of due) fired.delete(keyOf(one));
    }
    for (const message of due) {
      const { id, track, at, state, format, data = null } = message;
      if (fired.has(keyOf(message)) || this.#states.get(track)?.id === id) continue;
      if (fired.add(keyOf(message)).size > HISTORY_MAX) fired.delete(fired.keys().next().value ?? '');
      if (state) {
        if (data === null) this.#states.delete(track);
        else this.#states.set(track, message);
        this.data = Object.fromEntries([...this.#states].map(([name, one]) => [name, one.data]));
      }
      const isBase64 = format && typeof data === 'string';
      this.#onEvent({ id, track, at, data: isBase64 ? Uint8Array.from(atob(data), (one) => one.charCodeAt(0)) : data });
    }
  }
}

/** @param {EventMessage} message */
export const isText = ({ format }) => format === 'caption' || format === 'screen';
