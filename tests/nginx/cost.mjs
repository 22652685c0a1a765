// The node beside nginx: both get the same 720p30 stream by RTMP at the same time, and then serve the same segment in turn.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ports, startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { cpuSeconds, header, row, words } from '../peers/measure.mjs';

const PUBLISHERS = 20;
const PUBLISH_SECONDS = 10;
const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-nginx-'));

/** One process with Debian's settings for files. */
async function startNginx() {
  const rtmp = await ports();
  const http = await ports();
  fs.writeFileSync(
    `${folder}/nginx.conf`,
    `load_module /usr/lib/nginx/modules/ngx_rtmp_module.so;
    daemon off; master_process off; pid ${folder}/nginx.pid; events {}
    rtmp { access_log off; server { listen 127.0.0.1:${rtmp};
      application live { live on; hls on; hls_path ${folder}/hls; hls_fragment 2s; hls_playlist_length 20s; } } }
    http { access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000000;
      server { listen 127.0.0.1:${http}; root ${folder}; } }`,
  );
  const program = new Program('nginx', 'nginx', ['-c', `${folder}/nginx.conf`, '-e', 'stderr']);
  const url = `http://127.0.0.1:${http}`;
  await until('nginx answers', () => fetch(url));
  return { program, url, ports: { rtmp } };
}

/** CPU seconds per minute of each server, as they are. */
async function perMinute(servers) {
  const before = servers.map(cpuSeconds);
  await sleep(PUBLISH_SECONDS * 1000);
  return servers.map((server, at) => ((cpuSeconds(server) - before[at]) * 60) / PUBLISH_SECONDS);
}

function microsPerRequest(server, route) {
  const before = cpuSeconds(server);
  const report = execFileSync('wrk', words(`-t 1 -c 16 -d 3s ${server.url}${route}`), { encoding: 'utf8' });
  assert.doesNotMatch(report, /Non-2xx|Socket errors/);
  return ((cpuSeconds(server) - before) * 1e6) / Number(/(\d+) requests in/.exec(report)[1]);
}

console.error('encoding the source; the measurements then take about two minutes');
execFileSync(
  'ffmpeg',
  words(`-v error -f lavfi -i testsrc2=size=1280x720:rate=30 -f lavfi -i sine=sample_rate=48000 -t 8
  -c:v libx264 -preset ultrafast -g 60 -b:v 2500k -maxrate 2500k -bufsize 2500k -c:a aac -b:a 128k ${folder}/source.mp4`),
);
const node = await startNode('nginx-node');
const nginx = await startNginx();
const servers = [node, nginx];
header('Headwater', 'nginx');
await row('idle, CPU seconds per minute', 2, () => perMinute(servers));

const publishers = [];
async function publish(name) {
  publishers.push(
    ...servers.map(
      (server, at) =>
        new Program(
          `nginx-publisher-${at}-${name}`,
          'ffmpeg',
          words(
            `-nostdin -re -stream_loop -1 -i ${folder}/source.mp4 -c copy -f flv rtmp://127.0.0.1:${server.ports.rtmp}/live/${name}`,
          ),
        ),
    ),
  );
  await node.live(`live/${name}`);
}

await publish('cost');
await until('nginx writes a playlist', () => fs.existsSync(`${folder}/hls/cost.m3u8`));
await row('an RTMP publisher with HLS, CPU seconds per minute', 2, () => perMinute(servers));

const video = '/hls/live/cost/-/video';
const route = `${video}/${(await (await fetch(`${node.url}${video}/index.m3u8`)).text()).match(/^\d+\.m4s$/gm).at(-1)}`;
const segment = Buffer.from(await (await fetch(node.url + route)).arrayBuffer());
fs.writeFileSync(`${folder}/segment.m4s`, segment);
await row(`a segment of ${Math.round(segment.length / 1000)} KB, µs of CPU`, 0, () => [
  microsPerRequest(node, route),
  microsPerRequest(nginx, '/segment.m4s'),
]);

for (let count = 1; count < PUBLISHERS; count += 1) await publish(`cost${count}`);
await row(`each of ${PUBLISHERS} RTMP publishers with HLS, CPU seconds per minute`, 2, async () =>
  (await perMinute(servers)).map((seconds) => seconds / PUBLISHERS),
);

await Promise.all([...publishers, nginx.program].map((program) => program.stop()));
await node.stop();
fs.rmSync(folder, { recursive: true });
