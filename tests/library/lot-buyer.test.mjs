// Which lot gets a paddle that the clerk enters after a hammer.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lotForBuyer } from '../../origin/web/js/lot-buyer.js';

/** Lots that have closed in this order, each by its buyer; null for an unsold one. An open lot follows them. */
function meantAfter(...buyers) {
  const closed = (leader, index) => ({ lot: index + 1, outcome: leader ? 'sold' : 'unsold', leader, closes_at: index });
  const open = { lot: 99, outcome: null, leader: 'floor', closes_at: null };
  const meant = lotForBuyer([open, ...buyers.map(closed).toReversed()]);
  return meant && [meant.lot.lot, meant.isCertain];
}

test('the lot that the floor has just bought needs no question', () => {
  assert.deepEqual(meantAfter('floor', 'floor'), [2, true]);
});

test('an earlier lot without a buyer comes before one that has a buyer, but with a question', () => {
  assert.deepEqual(meantAfter('floor', '12'), [1, false]);
  assert.deepEqual(meantAfter('floor', null), [1, false]);
});

test('a named buyer is changed only after a question, and an unsold lot gets none', () => {
  assert.deepEqual(meantAfter('7', '12', null), [2, false]);
  assert.equal(meantAfter(null), null);
});
