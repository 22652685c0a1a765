// WebRTC viewers of 720p30 at 2.5 Mb/s with Opus: the node without and with a target latency, and its peers.
import { countOr } from '../e2e/lib/options.mjs';
import { header, loadtest, rows } from './measure.mjs';
import { PEERS, headwater, inTurn } from './servers.mjs';

/** On a slow machine, 200 are more than the peers can serve. */
const VIEWERS = countOr(100);
const starts = [headwater, () => headwater('?target_latency_ms=500'), ...Object.values(PEERS)];

header('Headwater', 'with a target of 500 ms', ...Object.keys(PEERS));
await rows(1, async () => {
  const reports = await inTurn(starts, (server) =>
    loadtest(server, `run --publish whip:1 --whep ${VIEWERS} --stamp slice --ramp 3s --hold 8s ${server.paths}`),
  );
  const each = (figure) => reports.map(({ viewers, server, run }) => figure({ ...viewers[0], server, run }));
  return {
    "a viewer's second, µs": each(({ server }) => (server.cores * 1e6) / VIEWERS),
    "a viewer's kb/s": each(({ bytes, run }) => (bytes * 8) / 1e3 / run.measured_s / VIEWERS),
    'arrival of a frame, p50, ms': each(({ latency }) => latency.p50_ms),
    'arrival of a frame, p99, ms': each(({ latency }) => latency.p99_ms),
    'first frame, p50, ms': each(({ startup }) => startup.p50_ms),
    'lost frames, %': each(({ loss }) => loss * 100),
  };
});
