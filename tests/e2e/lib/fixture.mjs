// A node and a browser shared by the tests of one file, and the usual steps of publishing and playing.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { launch, open, waitForAudio, waitForFrames, waitUntilLive } from './browser.mjs';
import { startNode } from './node.mjs';

/** Starts both before a file's tests and stops them afterwards, along with the programs passed to `keep`. */
export function useFixture(name, { fullScale, ...options } = {}) {
  const kept = [];
  const fixture = {
    name,
    keep(program) {
      kept.push(program);
      return program;
    },
    open: (suffix, route, more) => open(fixture.browser, `${name}-${suffix}`, fixture.node.url + route, more),
  };
  before(async () => {
    fixture.browser = await launch({ fullScale });
    fixture.node = await startNode(name, options);
  });
  after(async () => {
    await fixture.browser?.close();
    for (const program of kept) if (program.alive) await program.kill();
    const how = await fixture.node?.stop();
    if (how !== undefined) assert.equal(how, '0', `the node exited with ${how}:\n${fixture.node.program.log()}`);
  });
  return fixture;
}

/** Publishes the test pattern from a new page; resolves once it is live. */
export async function publishPattern(fixture, stream, query = {}, more = {}) {
  const settings = new URLSearchParams({
    source: 'pattern',
    autostart: '1',
    clock: '1',
    codec: 'H264',
    width: '640',
    height: '360',
    fps: '30',
    bitrate: '1000000',
    ...query,
  });
  const page = await fixture.open(`${stream}-publish`, `/publish/${stream}?${settings}`, more);
  await waitUntilLive(page);
  return page;
}

/** Leaves a publisher's page, which ends its session. If its context is merely closed, the node sees a crash. */
export async function leave(publisher) {
  await publisher.goto('about:blank');
  await publisher.context().close();
}

/** Plays a stream on the player page and checks that the chosen players output video and audio. */
export async function playAll(
  fixture,
  stream,
  { whep = true, hls = true, audio = true, size = [640, 360], query = {} } = {},
) {
  const settings = new URLSearchParams({
    ...(whep && hls ? { compare: '1' } : { protocol: whep ? 'webrtc' : 'http' }),
    log: '1',
    ...query,
  });
  const page = await fixture.open(`${stream}-play`, `/play/${stream}?${settings}`);
  await Promise.all(
    [whep && 'whep', hls && 'hls'].filter(Boolean).map(async (which) => {
      const { stats } = await waitForFrames(page, which, { frames: 60 });
      if (size) assert.deepEqual([stats.width, stats.height], size, `${which} plays at full size`);
      if (audio) await waitForAudio(page, which);
    }),
  );
  assert.deepEqual(page.failures, []);
  return page;
}
