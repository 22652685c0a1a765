// Starts the servers that are compared, each with its defaults. SRS takes part if `SRS` is the path of its program.
import fs from 'node:fs';
import { startMediaMtx } from '../e2e/lib/mediamtx.mjs';
import { ports, startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { scratchFolder } from '../e2e/lib/services.mjs';
import { until } from '../e2e/lib/wait.mjs';

/** The node, which like its peers refuses no viewer for its load. `query` is added to its WHEP address. */
export async function headwater(query = '') {
  const node = await startNode('peers-node', { env: { RUST_LOG: 'warn', HEADWATER_LIMITS__WEBRTC_LOAD: '0' } });
  return { ...node, paths: `--whep-path /whep/{stream}${query}` };
}

async function mediaMtx() {
  let stop;
  const { at, program } = await startMediaMtx({ after: (end) => (stop = end) }, 'peers-mediamtx');
  return { program, stop, url: `http://${at.webrtc}`, paths: '--whip-path /{stream}/whip --whep-path /{stream}/whep' };
}

async function srs() {
  const folder = scratchFolder();
  const rtmp = await ports();
  const api = await ports();
  const webrtc = await ports();
  fs.writeFileSync(
    `${folder}/srs.conf`,
    `listen ${rtmp}; daemon off; pid ${folder}/srs.pid; srs_log_tank console; srs_log_level warn;
    query_latest_version off;
    http_api { enabled on; listen ${api}; }
    rtc_server { enabled on; listen ${webrtc}; candidate 127.0.0.1; }
    vhost __defaultVhost__ { rtc { enabled on; } }\n`,
  );
  const program = new Program('peers-srs', process.env.SRS, ['-c', `${folder}/srs.conf`]);
  const url = `http://127.0.0.1:${api}`;
  await until('SRS answers', () => fetch(`${url}/api/v1/versions`));
  const paths = ['whip', 'whep'].map((kind) => `--${kind}-path /rtc/v1/${kind}/?app=live&stream={stream}`).join(' ');
  return { program, stop: () => program.kill(), url, paths };
}

export const PEERS = { ...(process.env.SRS && { SRS: srs }), MediaMTX: mediaMtx };

/** Starts each server in turn, and returns what `measure` finds for it. */
export async function inTurn(starts, measure) {
  const found = [];
  for (const start of starts) {
    const server = await start();
    try {
      found.push(await measure(server));
    } finally {
      await server.stop();
    }
  }
  return found;
}
