// Events while a relay of the last release joins the tree, and leaves it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { post, publishCamera, segmentWith } from '../lib/match.mjs';
import { startNode } from '../lib/node.mjs';
import { download, send } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'match/main';

test('parts have the same bytes at a released relay, for whose sake events are refused', async (t) => {
  const origin = await startNode('mixed');
  const camera = publishCamera(origin, STREAM);
  t.after(() => Promise.all([camera.kill(), origin.kill()]));
  await segmentWith(origin, STREAM, []);
  await post(origin, STREAM, 'events', { track: 'score', data: 'two-one', state: true });
  await segmentWith(origin, STREAM, ['two-one']);
  const old = await startNode('mixed-old', {
    join: origin,
    relay: true,
    args: ['--name', 'old'],
    binary: process.env.E2E_RELEASED,
  });
  t.after(() => old.kill());
  const tryEvent = () => send(origin, 'POST', `/api/v1/streams/${STREAM}/-/events`, { track: 'a', data: 1 });
  for (const isNew of [false, true, true]) {
    const route = await segmentWith(old, STREAM, [], { isNew });
    for (const file of [route, route.replace('.m4s', '.0.m4s')])
      assert.deepEqual(await download(old.url + file), await download(origin.url + file), file);
    assert.match((await (await tryEvent()).json()).detail, /\bold\b/);
  }
  await old.stop();
  await fetch(`${origin.url}/api/v1/cluster/nodes/old`, { method: 'DELETE' });
  await until('events are taken again', async () => (await tryEvent()).ok);
  await segmentWith(origin, STREAM, ['two-one'], { isNew: true });
});
