// What a buyer pays, as the pages of a sale work it out.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { costAt, costOfSold, sumOf } from '../../origin/web/js/lot-cost.js';

const RATES = {
  premium: [
    { from: 0, percent: 25 },
    { from: 100_000, percent: 12.5 },
  ],
  premium_tax: 20,
  online_fee: 4.95,
};

test('the premium follows its bands, the fee is for the internet alone, and both are taxed', () => {
  const online = { hammer: 120_000, premium: 27_500, fee: 5940, tax: 6688, total: 160_128 };
  assert.deepEqual(costAt(120_000, {}, RATES, true), online);
  const inTheRoom = { hammer: 120_000, premium: 27_500, fee: 0, tax: 5500, total: 153_000 };
  assert.deepEqual(costAt(120_000, {}, RATES, false), inTheRoom);
});

test('a quantity multiplies the price only if it has a unit', () => {
  assert.deepEqual(costAt(10_000, { quantity: 12, unit: 'head' }, RATES, true), costAt(120_000, {}, RATES, true));
  assert.equal(costAt(10_000, { quantity: 12, unit: null }, RATES, true).hammer, 10_000);
  assert.equal(costAt(10_000, { quantity: null, unit: 'head' }, RATES, true).hammer, 10_000);
});

test('each part is rounded once, and half up', () => {
  // The bands give 0.4 and 0.1, the fee is 1.5, and the tax is half of 1 + 2.
  const bands = [
    { from: 0, percent: 10 },
    { from: 4, percent: 10 },
  ];
  const rates = { premium: bands, online_fee: 30, premium_tax: 50 };
  assert.deepEqual(costAt(5, {}, rates, true), { hammer: 5, premium: 1, fee: 2, tax: 2, total: 10 });
  assert.equal(costAt(100_000, {}, { premium: [{ from: 0, percent: 12.345 }] }, true).premium, 12_345);
  // In floating point, 1.15 per cent of 1,000 is just under 11.5.
  assert.equal(costAt(1000, {}, { premium: [], online_fee: 1.15 }, true).fee, 12);
});

test('amounts stay exact where their product with a rate is too large for a number', () => {
  const rates = { premium: [{ from: 0, percent: 0.01 }], online_fee: 99.99 };
  const { premium, fee } = costAt(1_000_000_000_005_001, {}, rates, true);
  assert.deepEqual([premium, fee], [100_000_000_001, 999_900_000_005_000]);
});

test('the terms and the sold lots of an older node have neither fee nor tax', () => {
  const old = { hammer: 400, premium: 100, fee: 0, tax: 0, total: 500 };
  assert.deepEqual(costAt(400, {}, { premium: RATES.premium }, true), old);
  assert.deepEqual(costOfSold({ price: 400, premium: 100 }), old);
});

test('sold lots are added up as the node has charged them', () => {
  const sold = { price: 50, hammer: 600, premium: 60, fee: 6, tax: 13, total: 679 };
  const sum = sumOf([sold, { price: 400, premium: 100 }].map(costOfSold));
  assert.deepEqual(sum, { hammer: 1000, premium: 160, fee: 6, tax: 13, total: 1179 });
});
