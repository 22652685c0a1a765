// A browser publishes each codec by WHIP. Another page plays it by WHEP, and by hls.js if LL-HLS can carry it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { read } from '../lib/browser.mjs';
import { playAll, publishPattern, useFixture } from '../lib/fixture.mjs';
import { until } from '../lib/wait.mjs';

const fixture = useFixture('whip');

for (const [codec, hls] of [
  ['H264', true],
  ['VP8', false],
  ['VP9', true],
  ['AV1', true],
]) {
  const also = hls ? ' and by hls.js' : '';
  test(`${codec} from a browser plays with audio by WHEP${also}`, async () => {
    const stream = `browser-${codec.toLowerCase()}`;
    const publisher = await publishPattern(fixture, stream, { codec });
    assert.equal((await read(publisher, 'publisher')).stats.codec, codec);
    const player = await playAll(fixture, stream, { hls });
    assert.equal((await read(player, 'whep')).stats.codec, codec);
    await player.context().close();
    await publisher.getByRole('button', { name: 'Stop' }).click();
    await until('the stream is gone or waits for its publisher', async () => {
      const response = await fetch(`${fixture.node.url}/api/v1/streams/${stream}`);
      return response.status === 404 || (await response.json()).state !== 'live';
    });
    assert.deepEqual(publisher.failures, []);
    await publisher.context().close();
  });
}

test('a publisher goes live even if its page was busy while connecting', async () => {
  const before = () => {
    const { setParameters } = RTCRtpSender.prototype;
    const pause = (ms) =>
      new Promise((resolve) => {
        setTimeout(resolve, ms);
      });
    RTCRtpSender.prototype.setParameters = async function late(parameters) {
      while (this.transport?.state !== 'connected') await pause(20);
      await pause(300);
      return setParameters.call(this, parameters);
    };
  };
  const publisher = await publishPattern(fixture, 'busy-page', {}, { before });
  await publisher.context().close();
});
