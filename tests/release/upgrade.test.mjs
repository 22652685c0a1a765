// apt replaces the last release's package while its service runs, and the data stays.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { REMOTE } from '../e2e/lib/console.mjs';
import { publishRtmp } from '../e2e/lib/encoders.mjs';
import { frameChecksums } from '../e2e/lib/frames.mjs';
import { must } from '../e2e/lib/operator.mjs';
import { Caller, SECRET } from '../e2e/lib/sale-api.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { DEBIANS, Machine } from './machine.mjs';
import { VERSION, packageFor } from './release.mjs';

const RELEASED_FOLDER = path.resolve(process.env.E2E_RELEASED, '../..');
const RELEASED = fs.readdirSync(RELEASED_FOLDER).find((name) => name.endsWith('.deb'));
const STREAM = 'sale/spring';
const CONFIG = `[[auth.keys]]\nsecret = "${SECRET}"\n\n[[record]]\nstreams = "**"\nto = "recordings"\n`;
const node = { name: 'the service', url: 'http://127.0.0.1:8080', ports: { rtmp: 1935 } };
const clerk = new Caller(node.url, STREAM, { sub: 'cleo', room: 'clerk', play: STREAM });

const waitForVersion = (version) =>
  until(`${version} is ready`, async () => {
    const isReady = (await fetch(`${node.url}/readyz`)).ok;
    return isReady && (await must(node, null, 'GET node')).version === version;
  });

async function bid(sub, amount) {
  const bidder = new Caller(node.url, STREAM, { sub, room: 'bid', play: STREAM });
  const answer = await bidder.send({ kind: 'bid', lot: '1', amount });
  assert.equal(answer.kind, 'receipt', JSON.stringify(answer));
}

/** Publishes with a stream key until some seconds are recorded. */
async function record(t, token) {
  const publisher = publishRtmp('upgrade-encoder', node, `${STREAM}?token=${token}`, { size: '160x90', gop: 15 });
  t.after(() => publisher.kill());
  await until(
    'the stream is served',
    async () => (await fetch(`${node.url}/hls/${STREAM}/index.m3u8?token=${token}`)).ok,
  );
  const from = new Date(Date.now() + 1000).toISOString();
  const to = new Date(Date.now() + 3000).toISOString();
  const clip = `-i ${node.url}/vod/${STREAM}/clip.mp4?from=${from}&to=${to}&token=${token}`;
  await until('the clip is over', () => Date.now() > Date.parse(to) + 3000);
  const frames = await until('the clip is recorded', () => frameChecksums(clip));
  assert.ok(frames.length >= 50, `${frames.length} frames`);
  await publisher.stop();
  return { clip, frames };
}

for (const debian of Object.keys(DEBIANS)) {
  test(`on Debian ${debian}, an upgrade keeps the configuration, the keys, a sale and a recording`, async (t) => {
    const machine = await Machine.boot(t, debian, [path.join(RELEASED_FOLDER, RELEASED), packageFor('amd64')]);
    const configFile = path.join(machine.root, 'etc/headwater/headwater.toml');
    machine.run('root', `apt-get install --yes /srv/${RELEASED}`);
    fs.writeFileSync(configFile, CONFIG);
    machine.run('root', 'systemctl restart headwater');
    await waitForVersion(RELEASED.split('_')[1]);
    const { token } = await must(node, null, 'POST tokens', { publish: STREAM, play: STREAM, expires_in: '1h' });
    machine.run('root', 'headwater settings set auth.users ops name=ops password=a-long-password admin=true');
    await clerk.must('PUT', 'sale', { currency: 'EUR', increments: [{ from: 0, step: 1_000 }] });
    await clerk.must('POST', 'lots', 'Lot,Title,Start\n1,Clock,100\n');
    await clerk.must('POST', 'lots/1/open');
    await bid('ann', 10_000);
    const { clip, frames } = await record(t, token);
    const lot = await must(node, null, `GET rooms/${STREAM}/-/lots/1`);

    const upgrade = machine.run('root', `apt-get install --yes /srv/${path.basename(packageFor('amd64'))} 2>&1`);
    assert.match(upgrade, /1 upgraded.*systemctl restart headwater/s);
    await waitForVersion(RELEASED.split('_')[1]);
    // After a reboot, the service must still be enabled.
    await machine.shutDown();
    await machine.start();
    await waitForVersion(VERSION);

    assert.equal(fs.readFileSync(configFile, 'utf8'), CONFIG);
    assert.partialDeepStrictEqual(await must(node, null, `GET rooms/${STREAM}/-/lots/1`), lot);
    assert.deepEqual(await frameChecksums(clip), frames);
    const asUser = { ...REMOTE, authorization: `Basic ${btoa('ops:a-long-password')}` };
    assert.equal((await fetch(`${node.url}/api/v1/cluster`, { headers: asUser })).status, 200);
    assert.equal((await fetch(`${node.url}/api/v1/cluster`, { headers: REMOTE })).status, 401);
    await bid('bob', 11_000);
    await record(t, token);

    machine.run('root', 'apt-get purge --yes headwater');
    await assert.rejects(fetch(node.url));
    assert.ok(fs.existsSync(path.join(machine.root, 'var/lib/headwater/recordings')), 'a purge keeps the data');
  });
}
