// When the player calls a connection slow.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Lateness } from '../../origin/web/sdk/lateness.js';

/** The first second at which the connection counts as slow, or -1. `seconds` has the state and the lateness of each. */
function firstSlowSecond(seconds) {
  const lateness = new Lateness();
  return seconds.findIndex(([state, behindMs], second) => {
    lateness.noteFrame(second * 1000, state, behindMs);
    return lateness.isSlow(second * 1000);
  });
}

const lasting = (count, state, behindMs) => Array.from({ length: count }, () => [state, behindMs]);

test('a video that stays late is slow, also if it buffers most of the time', () => {
  assert.equal(firstSlowSecond(lasting(20, 'playing', 3500)), 6);
  assert.equal(firstSlowSecond([['playing', 9000], ...lasting(20, 'buffering', 10_000)]), 6);
  assert.equal(firstSlowSecond([['playing', 9000], ...lasting(20, 'playing', null)]), 6);
});

test('a video that is on time, or late for a moment, is not slow', () => {
  assert.equal(firstSlowSecond(lasting(20, 'playing', 2900)), -1);
  assert.equal(firstSlowSecond(lasting(20, 'playing', null)), -1);
  const late = lasting(5, 'playing', 4000);
  assert.equal(firstSlowSecond([...late, ['playing', 100], ...late]), -1);
});

test('the time that a publisher is away, or the viewer pauses, does not count', () => {
  const late = lasting(3, 'buffering', 4000);
  for (const state of ['away', 'paused', 'reconnecting'])
    assert.equal(firstSlowSecond([...late, ...lasting(20, state, 20_000), ...late]), -1, state);
});

test('a new connection is not late for the sake of the last', () => {
  const lateness = new Lateness();
  lateness.noteFrame(0, 'playing', 9000);
  lateness.restart();
  assert.equal(lateness.isSlow(60_000), false);
});

test('four stalls within half a minute are slow', () => {
  for (const [apartMs, isSlow] of [
    [9000, true],
    [11_000, false],
  ]) {
    const lateness = new Lateness();
    for (const stall of [0, 1, 2, 3]) lateness.noteStall(stall * apartMs);
    assert.equal(lateness.isSlow(3 * apartMs), isSlow);
  }
});
