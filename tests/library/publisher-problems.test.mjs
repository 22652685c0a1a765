// What the publisher makes of its devices, its uplink and its CPU.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Presenter } from './fakes/presenter.mjs';
import { newWorld } from './fakes/world.mjs';

/** The track of this kind that the newest connection sends. */
function sentTrack({ webrtc }, kind) {
  const transceivers = webrtc.connections.at(-1).getTransceivers();
  return transceivers.find((one) => one.kind === kind)?.sender.track;
}

test('a refused permission, a busy device and missing devices each end the start, and the next may succeed', async (t) => {
  const world = newWorld(t);
  const { mediaDevices } = world;
  const presenter = new Presenter(world);
  mediaDevices.isAllowed = false;
  await assert.rejects(presenter.goLive(), { code: 'permission-denied', fatal: true });
  mediaDevices.isAllowed = true;
  mediaDevices.devices['camera-1'].isBusy = true;
  await assert.rejects(presenter.goLive(), { code: 'device-busy', fatal: true });
  mediaDevices.unplug(...Object.keys(mediaDevices.devices));
  await assert.rejects(presenter.goLive(), { code: 'device-missing', fatal: true });
  mediaDevices.plug('camera-2');
  await presenter.goLive();
});

test('without a microphone it sends video alone, and audio too once one is chosen', async (t) => {
  const world = newWorld(t);
  world.mediaDevices.unplug('microphone-1', 'microphone-2');
  const presenter = await new Presenter(world).goLive();
  assert.deepEqual(presenter.problems, ['no-microphone']);
  assert.equal(sentTrack(world, 'audio'), undefined);
  world.mediaDevices.plug('microphone-2');
  await presenter.publisher.useMicrophone('microphone-2');
  await world.clock.until('it sends audio', () => presenter.publisher.stats.audioCodec);
  assert.deepEqual(presenter.problems, []);
});

test('a camera that is busy does not replace the present one', async (t) => {
  const world = newWorld(t);
  const presenter = await new Presenter(world).goLive();
  world.mediaDevices.devices['camera-2'].isBusy = true;
  await assert.rejects(presenter.publisher.useCamera('camera-2'), { code: 'device-busy' });
  assert.deepEqual(presenter.problems, ['device-busy']);
  const { label, readyState } = sentTrack(world, 'video');
  assert.deepEqual([label, readyState], ['camera-1', 'live']);
});

test('another microphone takes over from an unplugged one, but an unplugged camera must return itself', async (t) => {
  const world = newWorld(t);
  const presenter = await new Presenter(world).goLive();
  world.mediaDevices.unplug('microphone-1', 'camera-1');
  await world.clock.pass(1000);
  assert.equal(sentTrack(world, 'audio').label, 'microphone-2');
  assert.deepEqual(presenter.problems, ['camera-unplugged']);
  world.mediaDevices.plug('camera-1');
  await world.clock.pass(1000);
  assert.equal(sentTrack(world, 'video').readyState, 'live');
  assert.deepEqual([presenter.problems, presenter.publisher.reconnects], [[], 0]);
});

test('a microphone that ends without a change of devices is opened again', async (t) => {
  const world = newWorld(t);
  const presenter = await new Presenter(world).goLive();
  sentTrack(world, 'audio').end();
  await world.clock.pass(100);
  assert.equal(sentTrack(world, 'audio').readyState, 'live');
  assert.deepEqual(presenter.problems, []);
});

test('a camera without frames is reported until another is chosen', async (t) => {
  const world = newWorld(t);
  world.mediaDevices.devices['camera-1'].hasFrames = false;
  const presenter = await new Presenter(world).goLive();
  await world.clock.until('it is reported', () => presenter.problems.includes('no-frames'));
  await presenter.publisher.useCamera('camera-2');
  await world.clock.until('it is solved', () => presenter.problems.length === 0);
});

test('the screen is sent although the camera is off, which it is again afterwards', async (t) => {
  const world = newWorld(t);
  const { publisher } = await new Presenter(world).goLive();
  const sent = () => [sentTrack(world, 'video').label, sentTrack(world, 'video').enabled];
  publisher.videoMuted = true;
  await publisher.shareScreen();
  assert.deepEqual(sent(), ['screen', true]);
  await publisher.stopSharing();
  assert.deepEqual(sent(), ['camera-1', false]);
});

for (const [code, limitedBy, strain] of [
  ['weak-uplink', 'bandwidth', { fractionLost: 0.25 }],
  ['cpu-overloaded', 'cpu', { qualityLimitationReason: 'cpu' }],
]) {
  test(`${code} is reported while it lasts, but not for a bad moment`, async (t) => {
    const world = newWorld(t);
    const presenter = await new Presenter(world).goLive();
    const relieve = () => Object.assign(world.webrtc, { fractionLost: 0, qualityLimitationReason: 'none' });
    Object.assign(world.webrtc, strain);
    await world.clock.pass(2000);
    relieve();
    await world.clock.pass(2000);
    assert.deepEqual(presenter.seen.errors, []);

    Object.assign(world.webrtc, strain);
    const problem = await world.clock.until('it is reported', () => presenter.publisher.problems[0]);
    assert.deepEqual([problem.code, problem.fatal], [code, false]);
    assert.equal(presenter.seen.qualities.at(-1).limitedBy, limitedBy);
    relieve();
    await world.clock.until('it is solved', () => presenter.problems.length === 0);
    assert.deepEqual(presenter.seen.states, ['connecting', 'live']);
  });
}
