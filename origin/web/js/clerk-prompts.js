// The actions that need more than a key: another ask, a commission bid, and a lot out of order.
import { fieldAmount, formatAmount, requireAmount, roundDown } from './amounts.js';
import { FormDialog } from './form-dialog.js';
import { bidderText } from './lot-text.js';

/** @import { Actions } from './clerk-actions.js' */
/** @import { Seen } from './clerk-desk.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * Rethrows an error. The server words a low amount in minor units, so that refusal gets this text.
 * @param {string} text
 */
const ifTooLow = (text) => (/** @type {{members?: {reason?: string}}} */ error) => {
  throw error.members?.reason === 'too-low' ? new Error(text) : error;
};

/**
 * @param {SaleState} sale
 * @param {Actions} actions
 * @returns {Record<'ask' | 'commission' | 'go', (seen: Seen) => void>}
 */
export function startPrompts(sale, actions) {
  const [ask, commission, go] = ['#ask-dialog', '#commission-dialog', '#go-dialog'].map((id) => new FormDialog(id));

  /**
   * `10a` finds lot 10A.
   * @param {string} typed
   */
  const lotNamed = (typed) => {
    const found = sale.lot(typed) ?? sale.lots.find(({ lot }) => lot.toLowerCase() === typed.toLowerCase());
    if (!found) throw new Error(`The catalogue has no lot “${typed}”.`);
    return found.lot;
  };

  return {
    ask({ lot, terms }) {
      ask.open({ amount: fieldAmount(lot.minimum, terms) }, 'amount', async () => {
        const amount = requireAmount(ask.value('amount'), terms);
        await actions.ask(lot, amount).catch(ifTooLow('The ask must be above the last bid.'));
        actions.report(`Asking ${formatAmount(amount, terms)}.`);
      });
    },
    commission({ lot, terms }) {
      const suggested = lot.state === 'closed' ? sale.waiting.at(0) : lot;
      commission.open({ lot: suggested?.lot ?? '', subject: '', amount: '' }, 'lot', async () => {
        const name = lotNamed(commission.value('lot'));
        const subject = commission.value('subject');
        const amount = requireAmount(commission.value('amount'), terms);
        const minimum = sale.lot(name)?.minimum ?? 0;
        const tooLow =
          amount < minimum
            ? `Lot ${name} takes a maximum of ${formatAmount(minimum, terms)} or more.`
            : 'That is too low: on an open lot it must be above the price and the bidder’s last maximum.';
        await actions.commission(name, subject, amount).catch(ifTooLow(tooLow));
        actions.report(
          `${bidderText(subject)} bids up to ${formatAmount(roundDown(amount, terms), terms)} on lot ${name}.`,
        );
      });
    },
    go() {
      go.open({ lot: '' }, 'lot', async () => {
        const name = lotNamed(go.value('lot'));
        actions.report(await actions.open(name));
      });
    },
  };
}
