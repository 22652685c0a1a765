// The lots that a bidder has won in the room's earlier sales.
import { formatAmount } from './amounts.js';
import { billOf, sumText } from './cost-text.js';
import { sumOf } from './lot-cost.js';
import { patch } from './patch.js';
import { on } from './room-page.js';
import { element, find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Purchase } from '../sdk/types.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * A purchase has its own currency, which may not be that of the present sale.
 * @param {Purchase} purchase
 */
function purchaseRow(purchase) {
  const name = [element('b', {}, purchase.lot), ' ', element('bdi', {}, purchase.title)];
  const what = element('span', {}, ...name, element('small', {}, sumText(purchase, purchase, purchase)));
  const total = element('strong', {}, formatAmount(purchase.total, purchase));
  return element('li', { 'data-id': purchase.lot }, what, total);
}

/** @param {Purchase[]} purchases of one sale */
function saleSection(purchases) {
  const [first] = purchases;
  const bill = billOf(sumOf(purchases), first);
  const lines = bill.map(([name, amount]) => element('div', {}, element('dt', {}, name), element('dd', {}, amount)));
  return element(
    'div',
    { 'data-id': first.sale },
    element('h2', {}, 'Won in ', element('bdi', {}, first.sale_title || `sale ${first.sale}`)),
    element('ul', { class: 'rows' }, ...purchases.map(purchaseRow)),
    element('dl', { class: 'sums' }, ...lines),
  );
}

/**
 * @param {Room} room
 * @param {SaleState} sale
 */
export function showPurchases(room, sale) {
  /**
   * By sale and lot, since each connection repeats them.
   * @type {Map<number, Map<string, Purchase>>}
   */
  const sales = new Map();
  on(room, 'purchase', (message) => {
    const lots = sales.get(message.sale) ?? new Map();
    lots.set(message.lot, message);
    sales.set(message.sale, lots);
    sale.repaint();
  });
  on(room, 'reset', () => sales.clear());

  sale.watch(() => {
    if (find('#account').hidden) return;
    const newestFirst = [...sales].sort(([a], [b]) => b - a);
    const sections = newestFirst.map(([, lots]) => saleSection([...lots.values()]));
    patch(find('#purchases'), sections);
  });
}
