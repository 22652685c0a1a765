// The bid button. It bids only the amount that it showed when it was touched.
import { ReadingTime, onPress } from './press.js';
import { sentenceOf } from './room-requests.js';
import { find, setText, showNote } from './ui.js';

/** @typedef {{lot: string, amount: number}} Offer */

/** A finger that lands this soon after a change was aimed at the amount before it. */
const READING_MS = 400;
/** A bid without an answer for this long is said to be unconfirmed. */
const SLOW_MS = 2000;
const UNCONFIRMED = 'Your bid is not confirmed yet. We keep sending it, and it may still count.';

export class BidButton {
  /** @type {Offer | null} */
  #offer = null;
  #label = '';
  #isSending = false;
  /** The note says that a bid may or may not have counted. */
  #isInDoubt = false;
  #isConnected = false;
  #button = find('#bid');
  #note = find('#bid-note');
  #reading = new ReadingTime(READING_MS, () => this.#paint());
  #send;

  /** @param {(offer: Offer) => Promise<unknown>} send */
  constructor(send) {
    this.#send = send;
    // The second half of a double tap on a sheet's button may land here.
    find('#lot-dialog').addEventListener('close', () => {
      this.#reading.restart();
      this.#paint();
    });
    onPress(
      this.#button,
      ({ timeStamp }) => ({ offer: this.#isSending ? null : this.#offer, isRead: this.#reading.isOver(timeStamp) }),
      ({ offer, isRead }) => {
        if (!offer || this.#isSending) return;
        if (isRead) {
          this.#bid(offer);
        } else {
          showNote(this.#note, 'The page has just changed, so you have not bid. Check it and press again.', 'warn');
        }
      },
    );
  }

  /**
   * @param {string} label
   * @param {Offer | null} offer null while there is nothing to bid
   * @param {unknown} above what is shown above the button, and moves it under the finger when it changes
   */
  show(label, offer, above) {
    this.#label = label;
    this.#offer = offer;
    this.#reading.show(JSON.stringify([offer, above]));
    this.#paint();
  }

  /**
   * Once the connection is back, the lot shows whether a bid has counted.
   * @param {boolean} isConnected
   */
  noteConnection(isConnected) {
    const hasReturned = isConnected && !this.#isConnected;
    this.#isConnected = isConnected;
    if (hasReturned && this.#isInDoubt) this.#say('');
  }

  /**
   * Below an upright video, the note may be off the screen.
   * @param {string} text
   * @param {'warn'} [tone]
   */
  #say(text, tone) {
    this.#isInDoubt = false;
    showNote(this.#note, text, tone);
    if (!text) return;
    const { top } = this.#button.getBoundingClientRect();
    this.#note.scrollIntoView({ block: 'nearest' });
    if (top !== this.#button.getBoundingClientRect().top) this.#reading.restart();
  }

  #paint() {
    setText('#bid', this.#label);
    const state = this.#state();
    this.#button.dataset.state = state;
    // Not `disabled`, which would take the keyboard's focus away.
    this.#button.ariaDisabled = String(state !== 'ready');
  }

  #state() {
    if (!this.#offer) return 'off';
    if (this.#isSending) return 'sending';
    return this.#reading.isOver() ? 'ready' : 'new';
  }

  /** @param {Offer} offer */
  async #bid(offer) {
    this.#say('');
    this.#isSending = true;
    this.#paint();
    const slow = setTimeout(() => this.#say(UNCONFIRMED, 'warn'), SLOW_MS);
    try {
      await this.#send(offer);
      this.#say('');
    } catch (error) {
      this.#say(sentenceOf(error));
      this.#isInDoubt = Object(error).code === 'no-answer';
    }
    clearTimeout(slow);
    this.#isSending = false;
    this.#paint();
  }
}
