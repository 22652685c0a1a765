// The clerk's notice to all bidders, and the pause.
import { FormDialog } from './form-dialog.js';
import { find, setText } from './ui.js';

/** @import { SaleNotice } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { ActionQueue } from './clerk-queue.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 * @param {ActionQueue} queue
 */
export function startNotice(api, sale, queue) {
  const dialog = new FormDialog('#notice-dialog');
  /** @param {SaleNotice} notice */
  const send = ({ text, paused }) =>
    text || paused ? api.change('PUT', 'notice', { text: text ?? undefined, paused }) : api.change('DELETE', 'notice');

  sale.watch(() => {
    if (!sale.isPaused) queue.forgetRefusal('paused');
    const text = sale.notice?.text;
    find('#clerk-notice').hidden = !sale.notice;
    find('#paused').hidden = !sale.isPaused;
    setText('#notice-text', text ? `All bidders see: “${text}”` : '');
    setText('#pause span', sale.isPaused ? 'Resume' : 'Pause');
    document.body.toggleAttribute('data-paused', sale.isPaused);
  });

  return {
    write() {
      dialog.open({ text: sale.notice?.text ?? '' }, 'text', async () => {
        const text = dialog.value('text') || null;
        await send({ text, paused: sale.isPaused });
        queue.report(text ? 'All bidders see the notice.' : 'There is no notice now.');
      });
    },
    togglePause() {
      const paused = !sale.isPaused;
      queue.run(async () => {
        const text = sale.notice?.text ?? null;
        await send({ text, paused });
        if (paused) return 'The sale is paused.';
        return text ? 'The sale goes on. The notice stays until you clear it with M.' : 'The sale goes on.';
      });
    },
  };
}
