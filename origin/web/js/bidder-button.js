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
  #button = find('#bid');
  #note = find('#bid-note');
  #reading = new ReadingTime(READING_MS, () => this.#paint());
  #send;

  /** @param {(offer: Offer) => Promise<unknown>} send */
  constructor(send) {
    this.#send = send;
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
    showNote(this.#note, '');
    this.#isSending = true;
    this.#paint();
    const slow = setTimeout(() => showNote(this.#note, UNCONFIRMED, 'warn'), SLOW_MS);
    try {
      await this.#send(offer);
      showNote(this.#note, '');
    } catch (error) {
      showNote(this.#note, sentenceOf(error));
    }
    clearTimeout(slow);
    this.#isSending = false;
    this.#paint();
  }
}
