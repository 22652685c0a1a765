// Playlists and parts by HTTPS: the node's live stream beside static copies from nginx, with the same key and cipher.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { certificateFor } from '../e2e/lib/certificate.mjs';
import { ports, startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { scratchFolder } from '../e2e/lib/services.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { LOADTEST, cpuSeconds, header, loadtest, row, rows, words } from './measure.mjs';

const CONNECTIONS = 50;
const VIEWERS = 200;
const PART_BYTES = 60_000;
const STREAM = '/hls/live/load-0';
const folder = scratchFolder();
const tls = certificateFor('127.0.0.1');

/** One process with Debian's settings for files. */
async function startNginx() {
  const address = `127.0.0.1:${await ports()}`;
  fs.writeFileSync(
    `${folder}/nginx.conf`,
    `daemon off; master_process off; pid ${folder}/nginx.pid; events { worker_connections 4096; }
    http { access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000000;
      server { listen ${address} ssl http2; root ${folder}; ssl_protocols TLSv1.3;
        ssl_certificate ${tls.env.HEADWATER_HTTP__TLS__CERTIFICATE};
        ssl_certificate_key ${tls.env.HEADWATER_HTTP__TLS__KEY}; } }`,
  );
  const program = new Program('https-nginx', 'nginx', ['-c', `${folder}/nginx.conf`, '-e', 'stderr']);
  await until('nginx answers', () => fetch(`http://${address}`));
  return { program, address };
}

/** The CPU for each of h2load's requests for `routes`, in turn. The handshakes are over before it is measured. */
async function microsPerRequest(server, routes, options) {
  const urls = routes.map((route) => `https://${server.address}${route}`).join(' ');
  const line = `${options} --warm-up-time 1 --duration 4 --tls13-ciphers TLS_AES_128_GCM_SHA256 ${urls}`;
  const load = promisify(execFile)('h2load', words(line));
  await sleep(1500);
  const before = cpuSeconds(server);
  await sleep(3000);
  const perSecond = (cpuSeconds(server) - before) / 3;
  const { stdout } = await load;
  assert.match(stdout, / 0 failed, 0 errored.*\n.* 0 3xx, 0 4xx, 0 5xx/);
  return (perSecond * 1e6) / Number(/([\d.]+) req\/s/.exec(stdout)[1]);
}

const address = `127.0.0.1:${await ports()}`;
const node = { address, ...(await startNode('https', { env: { ...tls.env, HEADWATER_HTTP__TLS__LISTEN: address } })) };
const nginx = await startNginx();
const publishers = ['', '--stream large --bitrate 3.82Mbps'].map((options, at) => {
  const line = `publish --server ${node.url} --rtmp 127.0.0.1:${node.ports.rtmp} --publish rtmp:1 --hold 20m ${options}`;
  return new Program(`https-publisher-${at}`, LOADTEST, words(line));
});
console.error('waiting until the playlists are full; the measurements then take about four minutes');
await sleep(25_000);

const get = async (route) => Buffer.from(await (await fetch(node.url + route)).arrayBuffer());

/** Gives nginx a copy of what the node has at `route`, and returns the copy's route. */
async function copy(route, name) {
  fs.writeFileSync(`${folder}/${name}`, await get(route));
  return `/${name}`;
}

/** The newest parts of a rendition. */
async function partsOf(rendition) {
  const playlist = (await get(`${rendition}/index.m3u8`)).toString();
  const names = [...playlist.matchAll(/^#EXT-X-PART:.*URI="([^"]+)"/gm)].map(([, name]) => name);
  return names.slice(-15).map((name) => `${rendition}/${name}`);
}

/** A new part of the stream with the higher bitrate. */
async function largePart() {
  for (const part of (await partsOf('/hls/live/large/-/video')).reverse())
    if (Math.abs((await get(part)).length - PART_BYTES) < PART_BYTES / 50) return part;
  throw new Error(`no part has about ${PART_BYTES} bytes`);
}

async function both(route, options) {
  const file = await copy(route, 'copy');
  const all = `--clients ${CONNECTIONS} ${options}`;
  return [await microsPerRequest(node, [route], all), await microsPerRequest(nginx, [file], all)];
}

header('Headwater', 'nginx');
const playlist = `${STREAM}/-/video/index.m3u8`;
await row('a playlist by HTTP/1.1, µs', 1, () => both(playlist, '--h1'));
// A browser has up to four requests open, and a proxy many more.
for (const streams of [1, 4]) {
  const options = `--max-concurrent-streams ${streams}`;
  await row(`a playlist by HTTP/2, ${streams} at a time, µs`, 1, () => both(playlist, options));
  await row(`a part of 60 KB by HTTP/2, ${streams} at a time, µs`, 1, async () => both(await largePart(), options));
}

// nginx cannot block, so it gets requests for as many bytes at the same rate, on as many connections.
await rows(0, async () => {
  const { server, viewers, run } = await loadtest(
    node,
    `view --stream live/load-0 --hls ${VIEWERS} --http 2 --hls-path https://${address}/hls/{stream}/index.m3u8
     --ramp 3s --hold 8s`,
    { SSL_CERT_FILE: tls.authority },
  );
  const [{ bytes, ...counts }] = viewers;
  const requests = counts.requests + counts.playlist_requests;
  const rate = requests / run.measured_s / VIEWERS;
  const small = [await copy((await partsOf(`${STREAM}/-/audio`)).at(-1), 'audio'), '/delta', '/delta'];
  const delta = await fetch(`${node.url}${playlist}?_HLS_skip=YES`, { headers: { 'Accept-Encoding': 'gzip' } });
  fs.writeFileSync(`${folder}/delta`, Buffer.alloc(Number(delta.headers.get('Content-Length'))));
  const smallBytes = small.reduce((sum, name) => sum + fs.statSync(folder + name).size, 0);
  fs.writeFileSync(`${folder}/video`, Buffer.alloc(Math.round((4 * bytes) / requests) - smallBytes));
  const options = `--clients ${VIEWERS} --max-concurrent-streams 4 --rps ${rate.toFixed(1)}`;
  const ofNginx = await microsPerRequest(nginx, ['/video', ...small], options);
  return {
    [`a second of each of ${VIEWERS} players by HTTP/2, µs`]: [(server.cores * 1e6) / VIEWERS, ofNginx * rate],
    'its requests': [rate, rate],
  };
});

await Promise.all([...publishers, nginx.program].map((program) => program.stop()));
await node.stop();
