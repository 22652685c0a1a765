// The table of all lots, with their reserves and strongest maximums.
import { perUnitText } from './lot-units.js';
import { LotList } from './lot-list.js';
import { OUTCOMES, rangeText, scheduleText } from './lot-text.js';
import { amountCell, cell, figureCell, lotTableRow } from './table.js';
import { element, find } from './ui.js';

/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Book } from './clerk-book.js' */

const PAGE_SIZE = 50;

/** @param {Lot} lot */
function stateText(lot) {
  if (lot.outcome) return OUTCOMES[lot.outcome];
  return scheduleText(lot) || (lot.state === 'open' ? 'Open' : 'Waiting');
}

/** @param {Book} book */
export function showCatalogue(book) {
  const { sale } = book;
  const list = new LotList(find('#catalogue'), {
    pageSize: PAGE_SIZE,
    lots: () => sale.lots,
    whenEmpty: () => 'No lots yet.',
    row(lot) {
      const secrets = book.secretsOf(lot);
      const terms = /** @type {Sale} */ (sale.terms);
      const amounts = [lot.start, secrets?.reserve, secrets?.maximums[0]?.amount];
      const cells = amounts.map((amount) => amountCell(amount, terms));
      const estimate = figureCell(rangeText(lot, terms));
      if (lot.unit) estimate.append(element('small', {}, perUnitText(lot)));
      return lotTableRow(lot, estimate, ...cells, cell(stateText(lot)));
    },
  });
  sale.watch(() => {
    find('#add-lot', HTMLButtonElement).disabled = !sale.terms;
    list.show();
  });
}
