// How the pages of a sale word a buyer's charges.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { billOf, chargesText, sumText } from '../../origin/web/js/cost-text.js';
import { costAt } from '../../origin/web/js/lot-cost.js';

const FREE = { currency: 'EUR', decimals: 0, premium: [] };
const FLAT = { ...FREE, premium: [{ from: 0, percent: 25 }] };

test('only the charges that a sale has are named, with every band of the premium', () => {
  const banded = { ...FREE, premium: [...FLAT.premium, { from: 500, percent: 20 }], online_fee: 3, premium_tax: 19 };
  assert.equal(chargesText(banded), 'Plus 25% premium (20% above €500), 3% online fee and 19% tax on both.');
  assert.equal(chargesText({ ...FLAT, premium_tax: 19 }), 'Plus 25% premium and 19% tax on it.');
  assert.equal(chargesText({ ...FREE, premium: [{ from: 500, percent: 20 }] }), 'Plus 20% premium above €500.');
  assert.equal(chargesText({ ...FREE, online_fee: 3 }), 'Plus 3% online fee.');
  assert.equal(chargesText({ ...FREE, premium_tax: 19 }), '');
});

test('a sum names the units that multiply the price, and no charge of zero', () => {
  const sum = (lot, terms) => sumText(costAt(40, lot, terms, true), lot, terms);
  assert.equal(sum({ quantity: 12, unit: 'head' }, FLAT), '12 × €40 + €120\u00a0premium');
  assert.equal(sum({ quantity: 12, unit: 'head' }, FREE), '12 × €40');
  assert.equal(sum({ quantity: 12 }, FREE), '');
  assert.equal(billOf(costAt(40, {}, FLAT, true), FLAT).join('; '), 'Hammer price,€40; Buyer’s premium,€10; Total,€50');
});
