// The worker that paces the publisher page's test pattern.
import assert from 'node:assert/strict';
import { test } from 'node:test';

test('a busy page gets no more than two ticks, and the next once it has handled one', async (t) => {
  const ticks = [];
  const worker = { postMessage: (tick) => ticks.push(tick) };
  globalThis.self = worker;
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  await import('../../origin/web/js/ticker.js');
  const pass = (frames) => {
    for (let frame = 0; frame < frames; frame += 1) t.mock.timers.tick(100);
  };

  worker.onmessage({ data: 10 });
  pass(10);
  assert.deepEqual(ticks, [0, 1]);
  worker.onmessage({ data: 'done' });
  pass(10);
  assert.deepEqual(ticks, [0, 1, 11]);
});
