// Runs the clerk's actions in the order of their keys, and says what came of each.
import { counted } from './lot-text.js';
import { sentenceOf } from './room-requests.js';
import { find, showNote } from './ui.js';

/** A request that takes longer than this is said to be pending. */
const SLOW_MS = 500;
/** A refusal stays in view this long after the next key has succeeded: the clerk may have been watching the room. */
const REFUSAL_KEPT_MS = 6000;

/** @type {Partial<Record<string, string>>} */
const REFUSALS = {
  'unseen-bid': 'The lot stays open: another bid came first. Look, then press again.',
  'over-limit': 'Not taken: that is past the bidder’s limit, which you can raise under “Bidders”.',
  'too-low': 'Not taken: that amount has been bid already. If the internet has it, X gives it to the room.',
  paused: 'Not now: the sale is paused. Z resumes it.',
};

/**
 * Draws the eye to a refusal, also if its text is that of the last one.
 * @param {HTMLElement} target
 */
export function pulse(target) {
  target.animate({ boxShadow: ['0 0 0 0.5rem var(--outbid)', '0 0 0 0 transparent'] }, 450);
}

export class ActionQueue {
  /** Whether all actions so far have succeeded. */
  #last = Promise.resolve(true);
  #length = 0;
  /** What the queued actions have done so far. */
  #done = /** @type {string[]} */ ([]);
  #note = find('#feedback');
  /** The refusal that the note shows. */
  #refusal = '';
  /** @type {string | undefined} */
  #refusalReason;
  #refusalTimer = 0;

  get isEmpty() {
    return this.#length === 0;
  }

  get text() {
    return this.#note.textContent ?? '';
  }

  /**
   * Actions that wait behind one that fails are dropped.
   * @param {() => Promise<string>} action returns what it has done
   */
  run(action) {
    const earlier = this.isEmpty ? Promise.resolve(true) : this.#last;
    if (this.isEmpty) this.#done = [];
    this.#setLength(this.#length + 1);
    this.#last = earlier.then(async (mayGoOn) => {
      const hasSucceeded = mayGoOn && (await this.#attempt(action));
      this.#setLength(this.#length - 1);
      return hasSucceeded;
    });
  }

  /**
   * Tells the clerk what has been done.
   * @param {string} text
   */
  report(text) {
    showNote(this.#note, text, '');
    if (!this.#refusal) return;
    showNote(find('#refused'), `Before that: ${this.#refusal}`);
    this.#refusal = '';
    clearTimeout(this.#refusalTimer);
    this.#refusalTimer = setTimeout(() => showNote(find('#refused'), ''), REFUSAL_KEPT_MS);
  }

  /**
   * Removes a refusal whose cause has passed.
   * @param {string} reason
   */
  forgetRefusal(reason) {
    if (!this.#refusal || this.#refusalReason !== reason) return;
    this.#refusal = '';
    showNote(this.#note, '', '');
  }

  /** @param {number} length */
  #setLength(length) {
    this.#length = length;
    find('#keys').ariaBusy = String(length > 0);
  }

  /** @param {() => Promise<string>} action */
  async #attempt(action) {
    const slow = setTimeout(() => {
      const isAsking = find('#question', HTMLDialogElement).open;
      showNote(this.#note, isAsking ? 'Waiting for your answer…' : 'Waiting for the server…', 'warn');
    }, SLOW_MS);
    try {
      const text = await action();
      this.#done.push(text);
      this.report(text);
      return true;
    } catch (error) {
      this.#refuse(error);
      return false;
    } finally {
      clearTimeout(slow);
    }
  }

  /** @param {unknown} error */
  #refuse(error) {
    const reason = /** @type {{members?: {reason?: string}}} */ (error).members?.reason;
    this.#refusalReason = reason;
    const dropped = this.#length > 1 ? [`${counted(this.#length - 1, 'later key')} did nothing.`] : [];
    this.#refusal = [REFUSALS[reason ?? ''] ?? sentenceOf(error), ...dropped].join(' ');
    showNote(this.#note, [...this.#done.slice(-1), this.#refusal].join(' '));
    showNote(find('#refused'), '');
    pulse(this.#note);
  }
}
