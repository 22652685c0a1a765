// The load generator's players against a node's HTTPS port: blocking requests for audio and video on one connection.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http2 from 'node:http2';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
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

test('a refusal arrives with its status although the request has a body that comes late', async (t) => {
  const client = http2.connect(`https://${address}`, { ca: fs.readFileSync(tls.authority) });
  t.after(() => client.destroy());
  const stream = client.request({ ':method': 'POST', ':path': '/whip/a', 'content-length': 1 });
  const [{ ':status': status }] = await once(stream.resume(), 'response');
  await promisify(client.ping).call(client);
  assert.deepEqual([status, stream.closed], [415, false], 'the stream is not reset');
  await once(stream.end('x'), 'close');
});

test('wrong certificates, a plain port and HTTP/1.1 are refused with a remedy', async () => {
  await assert.rejects(loadtest(node, `view ${players} --http 2`), /no TLS connection.*SSL_CERT_FILE/);
  const plain = players.replace(address, new URL(node.url).host);
  const missing = { SSL_CERT_FILE: '/no/such.pem' };
  await assert.rejects(loadtest(node, `view ${plain} --http 2`, trusted), /the port for plain HTTP/);
  await assert.rejects(loadtest(node, `view ${players} --http 2`, missing), /cannot read the trusted.*such\.pem/s);
  await assert.rejects(loadtest(node, `view ${players} --http 1`, trusted), /can use https:\/\/, with --http 2/);
});
