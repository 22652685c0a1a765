// How the pages of a sale read amounts, and step from one bid to the next.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatAmount, parseAmount, roundDown, stepAbove } from '../../origin/web/js/amounts.js';

test('typed amounts are read in any notation, or not at all', () => {
  const read = (decimals, texts) => texts.map((text) => parseAmount(text, { decimals }));
  const same = ['1200', '1,200', '1.200', '1.200,00', '£1,200.0', '1 200 €', '1’200'];
  assert.deepEqual(new Set(read(2, same)), new Set([120_000]));
  assert.deepEqual(read(2, ['12,5', '0.05', '1,20,000']), [1250, 5, 12_000_000]);
  assert.deepEqual(read(0, ['1.200', '12.5']), [1200, null]);
  const wrong = ['', '-5', '1e3', '12f', '0.500', '1,2,3', '1.200.00', '1,200.000', '9'.repeat(20)];
  assert.deepEqual(new Set(read(2, wrong)), new Set([null]));
  for (const amount of [5, 1_200_000, 1_200_500]) {
    assert.deepEqual(read(3, [formatAmount(amount, { decimals: 3 })]), [amount]);
  }
});

test('steps begin again with each band of the table', () => {
  const terms = {
    increments: [
      { from: 0, step: 30 },
      { from: 100, step: 50 },
    ],
  };
  const stepsAround = (amount) => [roundDown(amount, terms), stepAbove(amount, terms)].join();
  assert.deepEqual([60, 99, 100, 170].map(stepsAround), ['60,90', '90,100', '100,150', '150,200']);
});
