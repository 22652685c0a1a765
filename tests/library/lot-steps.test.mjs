// The amounts that the bidder's page offers as a maximum.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bidAbove, bidWithin, keptMaximum, lowestMaximum } from '../../origin/web/js/lot-steps.js';

const TERMS = { rules: 2, increments: [{ from: 0, step: 10 }] };
const FIRST_RULES = { increments: TERMS.increments };
const around = (lot) => (amount) => [bidWithin(amount, lot, TERMS), bidAbove(amount, lot, TERMS)].join();

test('bids are the minimum and the steps above it, of the table or of the clerk', () => {
  assert.deepEqual([50, 85, 89, 95].map(around({ minimum: 85 })), ['85,85', '85,90', '85,90', '90,100']);
  assert.deepEqual([50, 60, 84, 110].map(around({ minimum: 60, step: 25 })), ['60,60', '60,85', '60,85', '110,135']);
});

test('a maximum on an open lot must rise by a step, unless the bidding has passed it', () => {
  const lowest = (state, own) => lowestMaximum({ state, minimum: 85 }, TERMS, own);
  assert.deepEqual([lowest('open', null), lowest('open', 80), lowest('open', 255)], [85, 85, 260]);
  assert.equal(lowest('waiting', 255), 85);
});

test('only the first rules round a maximum down to the table', () => {
  assert.deepEqual([keptMaximum(255, TERMS), keptMaximum(255, FIRST_RULES)], [255, 250]);
  assert.equal(lowestMaximum({ state: 'open', minimum: 85 }, FIRST_RULES, null), 90);
});
