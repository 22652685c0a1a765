// Events and encryption while a relay of the release before events joins the tree, and leaves it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { publishRtmp } from '../lib/encoders.mjs';
import { post, publishCamera, segmentWith } from '../lib/match.mjs';
import { startNode } from '../lib/node.mjs';
import { firstSegment, subsamples } from '../lib/segments.mjs';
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

test('a broadcast is encrypted as a released relay does it, and only the next one after its removal is not', async (t) => {
  const origin = await startNode('mixed-drm', {
    env: { HEADWATER_DRM: '[{streams="cenc/*",scheme="cenc"},{streams="**"}]' },
  });
  const old = await startNode('mixed-drm-old', { join: origin, relay: true, binary: process.env.E2E_RELEASED });
  const programs = [old, origin];
  t.after(() => Promise.all(programs.map((one) => one.kill())));
  const begin = async (stream) => {
    // A broadcast's timeline begins a second before its first frame.
    await sleep(3000);
    programs.push(publishRtmp(`mixed-${stream.replace('/', '-')}`, origin, stream, { size: '320x180' }));
    return firstSegment(origin, stream, 'video');
  };
  const clearBytes = (file) => subsamples(file, 'cbcs').at(-1)[0][0] - 4;
  for (const stream of ['cenc/before', 'cbcs/before']) {
    await begin(stream);
    const route = await segmentWith(old, stream, []);
    assert.ok((await download(old.url + route)).equals(await download(origin.url + route)), route);
  }
  await old.stop();
  assert.ok(clearBytes(await begin('cbcs/after')) < 16);
  const late = await startNode('mixed-drm-late', { join: origin, relay: true });
  programs.push(late);
  const route = await segmentWith(late, 'cbcs/before', [], { isNew: true });
  for (const node of [late, origin]) assert.equal(clearBytes(await download(node.url + route)), 64);
});
