// The console with 1,000 live streams on three origins.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { launch } from '../lib/browser.mjs';
import { Operator } from '../lib/console.mjs';
import { startCluster } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { report } from '../lib/wait.mjs';

const ENCODERS = 50;
const STREAMS_EACH = 20;

async function millisecondsOf(action) {
  const start = performance.now();
  await action();
  return Math.round(performance.now() - start);
}

test('1,000 live streams are listed, searched and opened', async (t) => {
  const clip = `${scratchFolder()}/clip.mp4`;
  ffmpeg(
    `-f lavfi -i testsrc2=size=64x36:rate=1:duration=60 -c:v libx264 -profile:v baseline -pix_fmt yuv420p -g 2 ${clip}`,
  );
  const origins = await startCluster('console-many', 3, { env: { RUST_LOG: 'warn' } });
  const browser = await launch({ fullScale: true });
  const encoders = [];
  t.after(() => Promise.all([browser.close(), ...[...encoders, ...origins].map((program) => program.kill())]));
  for (let hall = 0; hall < ENCODERS; hall += 1) {
    const origin = origins[hall % origins.length];
    const streams = Array.from({ length: STREAMS_EACH }, (_, index) => `hall-${hall}/cam-${index}`);

    const outputs = streams.map((stream) => `[f=flv]rtmp://127.0.0.1:${origin.ports.rtmp}/${stream}`).join('|');
    const args = `-nostdin -loglevel warning -re -stream_loop -1 -i ${clip} -map 0 -c copy -tag:v 7 -f tee ${outputs}`;
    encoders.push(new Program(`console-many-encoder-${hall}`, 'ffmpeg', args.split(' ')));
    await origin.live(streams.at(-1));
  }

  const ops = await Operator.open(browser, 'many', origins[0].url, {});
  const listMs = await millisecondsOf(() => ops.sees('1,000 streams in the cluster, 1,000 live'));
  assert.equal(await ops.row().count(), 25);
  await ops.check('many');
  const searchMs = await millisecondsOf(async () => {
    await ops.fill({ 'Search streams': 'hall-49/cam-19' });
    await ops.row('hall-49/cam-19').waitFor();
  });
  const openMs = await millisecondsOf(async () => {
    await ops.follow('hall-49/cam-19');
    await ops.sees('H.264 64×36');
  });
  report('console-many', { listMs, searchMs, openMs });
});
