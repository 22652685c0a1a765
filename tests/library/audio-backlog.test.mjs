// When the player replaces a WebRTC connection for its audio buffer.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AudioBacklog } from '../../origin/web/sdk/audio-backlog.js';

/** The seconds at which a replacement is due. `excessAt` gives the excess of each second. */
function dueSeconds(seconds, excessAt, loss = 0) {
  const backlog = new AudioBacklog();
  return [...Array(seconds).keys()].filter((second) =>
    backlog.isDue(second * 1000, excessAt(second), { received: second * 400, lost: second * 400 * loss }),
  );
}

test('a buffer that stays far too long is replaced, and a short excess is not', () => {
  assert.deepEqual(
    dueSeconds(10, (second) => (second < 4 ? 0 : 2000)),
    [6],
  );
  assert.deepEqual(
    dueSeconds(60, (second) => (second % 3 ? 2000 : 0)),
    [],
  );
  assert.deepEqual(
    dueSeconds(60, () => 600),
    [],
  );
  assert.deepEqual(
    dueSeconds(60, () => null),
    [],
  );
});

test('a lossy link keeps its buffer', () => {
  assert.deepEqual(
    dueSeconds(10, () => 2000, 0.05),
    [],
  );
  assert.deepEqual(
    dueSeconds(10, () => 2000, 0.005),
    [2],
  );
});

test('a narrow link gets no second connection until it has widened', () => {
  const backlog = new AudioBacklog();
  const isDue = (second) => backlog.isDue(second * 1000, 2000, { received: second * 80, lost: 70 }, second < 30);
  assert.deepEqual([...Array(40).keys()].filter(isDue), [30]);
});

test('replacements become rare while they do not help, and prompt again after a quiet time', () => {
  assert.deepEqual(
    dueSeconds(250, () => 2000),
    [2, 18, 48, 108, 228],
  );
  assert.deepEqual(
    dueSeconds(330, (second) => (second < 50 || second >= 300 ? 2000 : 0)),
    [2, 18, 48, 302, 318],
  );
});
