// What the house tells the audience of a sale: its logo, its charges and conditions, and the clerk's notice.
import { chargesText } from './cost-text.js';
import { addressOf, isWebAddress } from './lot-view.js';
import { patch } from './patch.js';
import { element, find, setText } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Sale } from '../sdk/types.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * @param {Sale} terms
 * @param {Room} room
 */
function chargesOf(terms, room) {
  const charges = chargesText(terms);
  /** @type {Node[]} */
  const parts = charges ? [new Text(`${charges} `)] : [];
  const href = terms.conditions ? addressOf(terms.conditions, room) : '';
  if (isWebAddress(href)) parts.push(element('a', { href, target: '_blank', rel: 'noopener' }, 'Conditions of sale'));
  return parts;
}

/**
 * @param {Room} room
 * @param {SaleState} sale
 */
export function showHouse(room, sale) {
  sale.watch(() => {
    const { terms, notice } = sale;
    find('#sale-notice').hidden = !notice;
    find('#paused').hidden = !sale.isPaused;
    setText('#notice-text', notice?.text ?? '');
    if (!terms) return;
    const { logo } = terms;
    patch(find('#logo'), logo ? [element('img', { alt: '', src: addressOf(logo, room), 'data-id': logo })] : []);
    for (const line of document.querySelectorAll('.charges')) patch(line, chargesOf(terms, room));
  });
}
