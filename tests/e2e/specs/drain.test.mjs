// A draining node waits for its WHEP viewers: the player connects to another node before it leaves, so the video does
// not freeze. By HTTP the buffer covers the move. `tests/run long goals` enforces the documented freeze time.
import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, read, waitForFrames } from '../lib/browser.mjs';
import { publishWhip } from '../lib/encoders.mjs';
import { startCluster } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'show/goes-on';
/** The documented freeze. On a busy machine it comes on top of the control's: a video that needs no node. */
const FREEZE_MAX_MS = 250;
const HTTP_FREEZE_MAX_MS = 1000;

let browser;
const running = [];

before(async () => {
  browser = await launch();
});
afterEach(async () => {
  for (const context of browser.contexts()) await context.close();
  for (const one of running.splice(0)) await one.kill();
});
after(() => browser?.close());

/** Runs in the page: records the longest interval between two frames of each player, and of a canvas beside them. */
async function watch() {
  const canvas = document.createElement('canvas');
  const context = canvas.getContext('2d');
  setInterval(() => context.fillRect(0, 0, 1, 1), 1000 / 30);
  const control = Object.assign(document.createElement('video'), { muted: true, srcObject: canvas.captureStream() });
  control.style.cssText = 'position: fixed; top: 0; width: 32px';
  document.body.append(control);
  await control.play();

  window.seen = { whep: 0, hls: 0, control: 0 };
  const videos = { whep: window.playerOf('whep').video, hls: window.playerOf('hls').video, control };
  for (const [which, video] of Object.entries(videos)) {
    let last = performance.now();
    const each = () => {
      window.seen[which] = Math.max(window.seen[which], performance.now() - last);
      last = performance.now();
      video.requestVideoFrameCallback(each);
    };
    video.requestVideoFrameCallback(each);
  }
}

/**
 * Drains a viewer's node while the stream is published at node number `owner`. With `paused`, the other node has just
 * been suspended for long enough to be briefly considered dead.
 */
async function drain(name, owner, { paused = false } = {}) {
  const nodes = await startCluster(name, 2);
  running.push(...nodes);
  const encoder = publishWhip(`${name}-encoder`, nodes[owner], STREAM, STRICT ? {} : { size: '320x180' });
  running.push(encoder);
  await nodes[owner].live(STREAM);
  const [first, second] = nodes;
  const servers = nodes.map(({ url }) => url).join(',');
  const page = await open(
    browser,
    `${name}-play`,
    `${first.url}/play/${STREAM}?${new URLSearchParams({ servers, compare: '1' })}`,
  );
  for (const which of ['whep', 'hls']) await waitForFrames(page, which, { frames: 45 });
  await page.evaluate(watch);
  if (paused) {
    second.program.child.kill('SIGSTOP');
    await sleep(1000);
    second.program.child.kill('SIGCONT');
  }
  first.program.child.kill('SIGTERM');
  const at = () => page.evaluate(() => window.playerOf('whep').player.route.server.url);
  await until('the player has moved', async () => (await at()) === second.url);
  const moved = await page.evaluate(() => window.playerOf('whep').player.route.moved);
  assert.ok(moved.inOrder, `the player considered the node dead:\n${first.program.log()}`);
  return { page, first };
}

async function assertNoInterruption({ page, first }, name) {
  const seen = await page.evaluate(() => window.seen);
  report(name, seen);
  assert.ok(seen.control > 0, 'the control plays');
  const excusedMs = STRICT ? 0 : seen.control;
  assert.ok(seen.whep <= FREEZE_MAX_MS + excusedMs, `the video froze for ${Math.round(seen.whep)} ms`);
  assert.ok(seen.hls < HTTP_FREEZE_MAX_MS + excusedMs, `by HTTP it froze for ${Math.round(seen.hls)} ms`);
  const { reconnects, phase, message } = await read(page, 'whep');
  assert.equal(reconnects, 0, `the player reconnected (${phase}: ${message}):\n${first.program.log()}`);
  assert.deepEqual(page.failures, []);
}

test('a WHEP viewer sees no interruption when its node drains', async () => {
  const { page, first } = await drain('drain', 1);
  await until('the node has exited', () => !first.program.alive);
  for (const which of ['whep', 'hls']) await waitForFrames(page, which, { frames: 45 });
  await assertNoInterruption({ page, first }, 'drain');
});

test('a draining node keeps its publishers until its viewers have left', async () => {
  const { page, first } = await drain('drain-owner', 0, { paused: true });
  // The other node got the stream from the draining one.
  await assertNoInterruption({ page, first }, 'drain-owner');
  await until('the node has exited', () => !first.program.alive);
});
