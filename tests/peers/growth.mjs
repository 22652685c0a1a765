// How the node's CPU and private memory grow with ten times the streams, and ten times the viewers.
import { privateMebibytes } from '../e2e/lib/memory.mjs';
import { header, loadtest, rows } from './measure.mjs';
import { headwater } from './servers.mjs';

const SAMPLE_MS = 250;
const LOADS = {
  '5 and 50 streams': (times) => `--publish whip:${2 * times} --publish srt:${times} --publish rtmp:${2 * times}`,
  '20 and 200 viewers by WebRTC': (times) => `--publish whip:1 --whep ${20 * times}`,
  '20 and 200 viewers by HTTP/2': (times) => `--publish rtmp:1 --hls ${20 * times} --http 2`,
};

async function usage(load) {
  const node = await headwater();
  const addresses = `--rtmp 127.0.0.1:${node.ports.rtmp} --srt 127.0.0.1:${node.ports.srt}`;
  let peakMebibytes = 0;
  const sampler = setInterval(() => {
    peakMebibytes = Math.max(peakMebibytes, privateMebibytes(node.program));
  }, SAMPLE_MS);
  try {
    const { server } = await loadtest(node, `run ${load} ${addresses} --ramp 2s --hold 8s`);
    return [server.cores * 100, peakMebibytes];
  } finally {
    clearInterval(sampler);
    await node.stop();
  }
}

header('small', 'large', 'factor');
for (const [name, load] of Object.entries(LOADS)) {
  await rows(1, async () => {
    const small = await usage(load(1));
    const large = await usage(load(10));
    const cells = (at) => [small[at], large[at], large[at] / small[at]];
    return { [`${name}, % of a core`]: cells(0), [`${name}, MiB`]: cells(1) };
  });
}
