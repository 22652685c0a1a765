// The board on the saleroom's screen: the lot, its price, and where the bid is.
import { formatAmount } from './amounts.js';
import { keepScreenOn } from './awake.js';
import { OUTCOMES, joined, leaderText, publicPrice, stepText } from './lot-text.js';
import { wholeText } from './lot-units.js';
import { LotHeading, photoOf } from './lot-view.js';
import { patch } from './patch.js';
import { showHouse } from './sale-house.js';
import { joinSale, publicLots } from './sale-page.js';
import { SaleState } from './sale-state.js';
import { element, find, setText } from './ui.js';

/** @import { Lot } from '../sdk/types.js' */

const NEXT_SHOWN = 3;

const { room, fetchAsListener } = joinSale('board');
const sale = new SaleState(room, publicLots(fetchAsListener));
const heading = new LotHeading(room);

/** @param {Lot} lot */
function standingText(lot) {
  if (lot.outcome === 'sold') return joined('Sold', leaderText(lot));
  if (lot.outcome) return OUTCOMES[lot.outcome];
  return lot.leader === null ? 'Starting at' : leaderText(lot);
}

/** @param {Lot} lot */
function nextRow(lot) {
  const photo = element('span', { class: 'photo' }, ...photoOf(lot, room));
  const text = element('span', {}, element('b', {}, `Lot ${lot.lot}`), element('bdi', {}, lot.title));
  return element('li', { 'data-id': lot.lot }, photo, text);
}

sale.watch(() => {
  const { featured: lot, terms } = sale;
  heading.show(lot, terms, sale.isPaused);
  const coming = [...sale.open, ...sale.waiting].filter((other) => other !== lot);
  patch(find('#next'), coming.slice(0, NEXT_SHOWN).map(nextRow));
  if (!lot || !terms) return;
  const isOpen = lot.state === 'open';
  find('#bidding').dataset.source = isOpen ? (lot.source ?? '') : '';
  setText('#standing', standingText(lot));
  const hasPrice = !lot.outcome || lot.outcome === 'sold';
  setText('#price', hasPrice ? formatAmount(publicPrice(lot), terms) : '');
  setText('#whole', hasPrice ? wholeText(lot, terms, publicPrice(lot)) : '');
  find('#price').style.setProperty('--length', String(find('#price').textContent.length));
  const ask = isOpen && lot.leader !== null ? `Next bid ${formatAmount(lot.minimum, terms)}` : '';
  setText('#ask', joined(ask, stepText(lot, terms)));
});
showHouse(room, sale);
keepScreenOn(true);
