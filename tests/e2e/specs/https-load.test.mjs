// The load generator's players against a node's HTTPS port: blocking requests for audio and video on one connection.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { loadtest } from '../../peers/measure.mjs';
import { certificateFor } from '../lib/certificate.mjs';
import { ports, startNode } from '../lib/node.mjs';

const tls = certificateFor('127.0.0.1');
const address = `127.0.0.1:${await ports()}`;
const node = await startNode('https-load', { env: { ...tls.env, HEADWATER_HTTP__TLS__LISTEN: address } });
after(() => node.stop());
const players = `--hls 5 --sample 1 --hls-path https://${address}/hls/{stream}/index.m3u8`;
const trusted = { SSL_CERT_FILE: tls.authority };

test('players by HTTP/2 with TLS get every frame', async () => {
  const stream = `--publish rtmp:1 --rtmp 127.0.0.1:${node.ports.rtmp} --size 320x180 --bitrate 200kbps --gop 1s`;
  const { viewers } = await loadtest(node, `run ${stream} ${players} --http 2 --ramp 1s --hold 3s`, trusted);
  const [{ counts, loss, hls }] = viewers;
  assert.ok(counts.frames > 0);
  assert.deepEqual([loss, Object.keys(hls.statuses)], [0, ['200']]);
});

test('an unknown certificate and HTTP/1.1 are refused with a remedy', async () => {
  await assert.rejects(loadtest(node, `view ${players} --http 2`), /no TLS connection.*SSL_CERT_FILE/);
  await assert.rejects(loadtest(node, `view ${players} --http 1`, trusted), /can use https:\/\/, with --http 2/);
});
