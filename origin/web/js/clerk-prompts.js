// The actions that need more than a key: an ask or a step, a commission bid, a countdown, and a lot out of order.
import { fieldAmount, formatAmount, requireAmount } from './amounts.js';
import { FormDialog } from './form-dialog.js';
import { bidderText } from './lot-text.js';
import { setText } from './ui.js';

/** @import { Lot } from '../sdk/types.js' */
/** @import { Actions } from './clerk-actions.js' */
/** @import { Seen } from './clerk-desk.js' */
/** @import { ActionQueue } from './clerk-queue.js' */
/** @import { SaleState } from './sale-state.js' */

const USUAL_COUNTDOWN_S = 10;

/**
 * Rethrows an error. The server words a low amount in minor units, so that refusal gets this text.
 * @param {string} text
 */
const ifTooLow = (text) => (/** @type {{members?: {reason?: string}}} */ error) => {
  throw error.members?.reason === 'too-low' ? new Error(text) : error;
};

export class Prompts {
  #ask = new FormDialog('#ask-dialog');
  #commission = new FormDialog('#commission-dialog');
  #countdown = new FormDialog('#countdown-dialog');
  #go = new FormDialog('#go-dialog');
  #seconds = USUAL_COUNTDOWN_S;
  #sale;
  #actions;
  #queue;

  /**
   * @param {SaleState} sale
   * @param {Actions} actions
   * @param {ActionQueue} queue
   */
  constructor(sale, actions, queue) {
    this.#sale = sale;
    this.#actions = actions;
    this.#queue = queue;
  }

  /**
   * @param {Seen} seen
   * @param {'amount' | 'step'} focused
   */
  ask(seen, focused) {
    const { terms } = seen;
    const lot = this.unclosed(seen.lot) ?? seen.lot;
    const dialog = this.#ask;
    setText('#ask-title', `Ask and step for lot ${lot.lot}`);
    dialog.field('amount').placeholder = fieldAmount(lot.minimum, terms);
    const shownStep = fieldAmount(lot.step ?? null, terms);
    dialog.open({ amount: '', step: shownStep }, focused, async () => {
      const typedAmount = dialog.value('amount');
      const typedStep = dialog.value('step');
      const amount = typedAmount ? requireAmount(typedAmount, terms) : undefined;
      const step = typedStep ? requireAmount(typedStep, terms) : null;
      const isNewStep = typedStep !== shownStep;
      if (amount === undefined && !isNewStep) return;
      const ask = { amount, step: isNewStep ? step : undefined };
      await this.#actions.ask(lot, ask).catch(ifTooLow('The ask must be above the last bid.'));
      const { minimum } = this.#sale.lot(lot.lot) ?? lot;
      const steps = step ? `, in steps of ${formatAmount(step, terms)}` : '';
      this.#queue.report(`Asking ${formatAmount(amount ?? minimum, terms)} for lot ${lot.lot}${steps}.`);
    });
  }

  /** @param {Seen} seen */
  commission(seen) {
    const { terms } = seen;
    const dialog = this.#commission;
    dialog.open({ lot: this.unclosed(seen.lot)?.lot ?? '', subject: '', amount: '' }, 'lot', async () => {
      const lot = this.#lotNamed(dialog.value('lot'));
      const subject = dialog.value('subject');
      const amount = requireAmount(dialog.value('amount'), terms);
      const tooLow =
        amount < lot.minimum
          ? `Lot ${lot.lot} takes a maximum of ${formatAmount(lot.minimum, terms)} or more.`
          : 'That is too low: on an open lot it must be above the price and the bidder’s last maximum.';
      await this.#actions.commission(lot, subject, amount).catch(ifTooLow(tooLow));
      const per = lot.unit ? ` per ${lot.unit}` : '';
      this.#queue.report(`${bidderText(subject)} bids up to ${formatAmount(amount, terms)}${per} on lot ${lot.lot}.`);
    });
  }

  /**
   * Starts a countdown, or stops the one that runs.
   * @param {Seen} seen
   */
  countdown(seen) {
    const { lot } = seen;
    if (lot.state === 'open' && lot.countdown) {
      this.#actions.stopCountdown(seen);
      return;
    }
    this.#countdown.open({ seconds: String(this.#seconds) }, 'seconds', async () => {
      this.#seconds = Number(this.#countdown.value('seconds'));
      await this.#actions.countDown(lot, this.#seconds);
      this.#queue.report(`Lot ${lot.lot} closes by itself after ${this.#seconds} s without a bid.`);
    });
  }

  go() {
    this.#go.open({ lot: '' }, 'lot', async () => {
      const lot = this.#lotNamed(this.#go.value('lot'));
      this.#queue.report(await this.#actions.open(lot));
    });
  }

  /**
   * The lot itself, or after its hammer the next one.
   * @param {Lot} lot
   */
  unclosed(lot) {
    return lot.state === 'closed' ? this.#sale.waiting.at(0) : lot;
  }

  /**
   * `10a` finds lot 10A.
   * @param {string} typed
   */
  #lotNamed(typed) {
    const found = this.#sale.lot(typed) ?? this.#sale.lots.find(({ lot }) => lot.toLowerCase() === typed.toLowerCase());
    if (!found) throw new Error(`The catalogue has no lot “${typed}”.`);
    return found;
  }
}
