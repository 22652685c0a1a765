// When the library fires events, and which captions it shows.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { textAt } from '../../origin/web/sdk/captions.js';
import { DataFeed } from '../../origin/web/sdk/data.js';

const event = (id, due, more) => ({ id, due, at: due, track: 'goal', data: id, ...more });
const score = (id, due, more) => event(id, due, { track: 'score', state: true, ...more });

function feedOf(...events) {
  const fired = [];
  const feed = new DataFeed(({ data }) => fired.push(data));
  feed.add(events);
  /** Shows the frame at `time`, and returns what has fired since the last call. */
  const at = (time) => {
    feed.advance(time);
    return fired.splice(0);
  };
  return { feed, at };
}

test('of the past, the first frame has only the newest state', () => {
  const { feed, at } = feedOf(score(1, 100), event(2, 150), score(3, 200), event(5, 440), event(4, 400));
  assert.deepEqual([at(300), at(360), at(440), feed.data], [[3], [], [4, 5], { score: 3 }]);
});

test('what a keyframe or a second connection repeats does not fire again', () => {
  const { feed, at } = feedOf(score(1, 100), event(2, 150), score(3, 200));
  assert.deepEqual([at(0), at(300)], [[], [1, 2, 3]]);
  feed.add([score(1, 100), event(2, 150), score(3, 200), score(3, 2000)]);
  assert.deepEqual([at(2000), feed.data], [[], { score: 3 }]);
});

test('a rewind has the state of its time, or none', () => {
  const { feed, at } = feedOf(score(1, 100), score(2, 200));
  const seek = (time) => {
    feed.restart(feed.history);
    return at(time);
  };
  assert.deepEqual([at(300), seek(250), seek(150), seek(0), feed.data, at(300)], [[2], [], [1], [null], {}, [1, 2]]);
});

test('binary data is bytes, and a caption is no data', () => {
  const caption = (id, due) => event(id, due, { track: 'de', format: 'caption', duration: 500 });
  const { feed, at } = feedOf(
    event(1, 100, { format: 'id3', data: 'SUQz' }),
    caption(2, 100),
    caption(2, 100),
    caption(3, 400),
  );
  assert.deepEqual([at(0), at(999)], [[], [Uint8Array.of(73, 68, 51)]]);
  assert.deepEqual(
    [0, 100, 400, 600, 900].map((time) => textAt(feed.history, 'de', time)),
    ['', '2', '2\n3', '3', ''],
  );
});

test('a player that stops takes its state down', () => {
  const { feed, at } = feedOf(score(1, 100));
  assert.deepEqual(at(100), [1]);
  feed.clear();
  assert.deepEqual([at(0), feed.data], [[null], {}]);
});
