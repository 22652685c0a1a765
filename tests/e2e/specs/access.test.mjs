// A node that is not open refuses SRT and RTMP publishers from other machines.
// WHIP and WHEP are tested in `origin/tests`.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, test } from 'node:test';
import { publishRtmp, publishSrt } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { until } from '../lib/wait.mjs';

/** A non-loopback address in this namespace: the node treats callers from it as remote. */
const REMOTE = '192.0.2.1';
const address = (change) => execFileSync('ip', ['addr', change, `${REMOTE}/32`, 'dev', 'lo']);
let node;

before(async () => {
  address('add');
  node = await startNode('access', { everywhere: ['srt', 'rtmp'] });
});
after(async () => {
  await node?.stop();
  address('del');
});

/** Checks that an encoder is refused, and returns its output. */
async function refused(encoder) {
  try {
    await until('the encoder is refused', () => !encoder.alive);
  } finally {
    await encoder.kill();
  }
  assert.notEqual(encoder.ended, '0');
  assert.deepEqual((await node.api('/api/v1/streams')).streams, []);
  return encoder.log();
}

test('a remote SRT publisher is refused with code 1401', async () => {
  const output = await refused(publishSrt('access-srt', node, 'live/srt', { host: REMOTE }));
  assert.match(output, /Application-defined rejection/);
  // Not every ffmpeg prints the code.
  await until('the node logs the code', () => /192\.0\.2\.1:\d+ code=1401 /.test(node.program.log()));
});

test('a remote RTMP publisher is refused with the reason', async () => {
  const output = await refused(publishRtmp('access-rtmp', node, 'live/rtmp', { host: REMOTE }));
  assert.match(output, /192\.0\.2\.1 may not publish here/);
});
