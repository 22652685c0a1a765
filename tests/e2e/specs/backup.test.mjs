// Redundant ingest: a backup encoder at another origin, and two SRT links from one encoder.
import assert from 'node:assert/strict';
import dgram from 'node:dgram';
import { once } from 'node:events';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp, publishSrt } from '../lib/encoders.mjs';
import { openSite } from '../lib/library.mjs';
import { startCluster } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, download, downloadText, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { OUT, report, until } from '../lib/wait.mjs';

const KILLS = STRICT ? 20 : 4;
const SMALL = { size: '320x180', gop: 15 };
const fixture = {};
const folder = scratchFolder();

before(async () => {
  [fixture.browser, fixture.players] = await Promise.all([launch(), servePlayers()]);
  fixture.nodes = await startCluster('backup', 3, {
    env: { HEADWATER_RECORD: `[{streams="links/*",to="${folder}/recordings"}]` },
  });
  fixture.node = fixture.nodes[2];
});
after(async () => {
  await fixture.browser?.close();
  fixture.players?.stop();
  for (const node of fixture.nodes ?? []) await node.kill();
});

test('a backup takes over whenever the main encoder dies, without a discontinuity', async (t) => {
  const [first, second, node] = fixture.nodes;
  const roles = (wanted) =>
    until(`the publishers are ${wanted}`, async () => {
      const { publishers } = (await second.api('/api/v1/streams/live/show')).redundancy;
      const found = publishers
        .map(({ role, state }) => `${role} ${state}`)
        .sort()
        .join();
      if (found !== wanted) throw new Error(found);
      return true;
    });
  let main = publishRtmp('backup-main', first, 'live/show', SMALL);
  await first.live('live/show');
  const backup = publishSrt('backup-backup', second, 'live/show:role=backup', SMALL);
  t.after(() => Promise.all([main.kill(), backup.kill()]));
  await roles('backup standing-by');
  assert.notEqual(
    await publishRtmp('backup-second', node, 'live/show?role=backup', SMALL).exited,
    '0',
    'a second backup is refused',
  );
  const play = (protocol) => openSite(fixture, `backup-${protocol}`, { src: `${node.url}/live/show`, protocol });
  const pages = await Promise.all(['webrtc', 'http'].map(play));
  for (const page of pages) await waitForFrames(page, 'whep', { frames: 60 });
  const freezes = [[], []];
  for (let kill = 0; kill < KILLS; kill += 1) {
    if (STRICT && kill > 0) {
      // After a freeze a player keeps a reserve, which would hide the next one.
      await pages[1].context().close();
      pages[1] = await play('http');
      await waitForFrames(pages[1], 'whep', { frames: 60 });
    }
    await sleep(1500 + Math.random() * 500);
    const since = Date.now();
    // A frozen encoder keeps its connection.
    main.child.kill(kill % 2 ? 'SIGSTOP' : 'SIGKILL');
    await until('the backup is on air', async () => (await second.api('/api/v1/streams/live/show')).publisher);
    await sleep(2500);
    for (const [at, page] of pages.entries()) {
      const times = [
        ...(await page.evaluate(
          (from) => window.seen.frames.map(([time]) => time).filter((time) => time > from),
          since - 100,
        )),
        Date.now(),
      ];
      freezes[at].push(Math.max(...times.map((time, index) => time - (times[index - 1] ?? since))));
    }
    await main.kill();
    await roles('backup on-air');
    main = publishRtmp('backup-main', first, 'live/show', SMALL);
    await roles('backup on-air,main standing-by');
    assert.deepEqual(await (await send(node, 'POST', '/api/v1/streams/live/show/-/switch')).json(), { role: 'main' });
    await roles('backup standing-by,main on-air');
    assert.doesNotMatch(await downloadText(`${node.url}/hls/live/show/-/video/index.m3u8`), /#EXT-X-DISCONTINUITY\n/);
  }
  report('backup-freezes', { webrtc: freezes[0], http: freezes[1] });
  if (STRICT) assert.ok(Math.max(...freezes[0]) < 1000 && Math.max(...freezes[1]) < 700, `${freezes}`);
  const overview = await open(fixture.browser, 'backup-overview', `${second.url}/#/streams/live/show`);
  await overview.getByText('backup standing by').waitFor();
  await overview.screenshot({ path: `${OUT}/backup.png` });
  await overview.context().close();
  for (const page of pages) {
    await waitForFrames(page, 'whep', { frames: 30 });
    await waitForAudio(page, 'whep');
    await page.context().close();
  }
});

/** Forwards UDP between one client and `port`, except while `isDown`. */
async function link(port) {
  const socket = dgram.createSocket('udp4');
  const made = { isDown: false };
  let client;
  socket.on('message', (data, from) => {
    if (from.port !== port) client = from.port;
    if (!made.isDown) socket.send(data, from.port === port ? client : port, '127.0.0.1');
  });
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  return Object.assign(made, { port: socket.address().port, stop: () => socket.close() });
}

test('two SRT links that fail in turn lose no frame', async (t) => {
  const [node] = fixture.nodes;
  const file = `${folder}/links.ts`;
  ffmpeg(
    `-f lavfi -i testsrc2=s=320x180:r=30:d=14 -f lavfi -i sine=d=14 -c:v libx264 -preset ultrafast -g 30 -b:v 500k -c:a aac ${file}`,
  );
  const links = await Promise.all([link(node.ports.srt), link(node.ports.srt)]);
  t.after(() => links.forEach((it) => it.stop()));
  const outputs = links.map(
    ({ port }) => `[f=mpegts:onfail=ignore]srt://127.0.0.1:${port}?streamid=publish:links/show:role=link&linger=1`,
  );
  const encoder = new Program('backup-links', 'ffmpeg', [
    '-nostdin',
    '-loglevel',
    'error',
    '-re',
    '-i',
    file,
    '-map',
    '0',
    '-c',
    'copy',
    '-f',
    'tee',
    outputs.join('|'),
  ]);
  t.after(() => encoder.kill());
  await until(
    'both links are there',
    async () => (await node.api('/api/v1/streams/links/show')).redundancy.links === 2,
  );
  for (const [one, downMs] of [
    [0, 1500],
    [1, 1500],
    [0, 0],
  ]) {
    await sleep(1500);
    links[one].isDown = true;
    await sleep(downMs);
    links[one].isDown = downMs === 0;
  }
  await encoder.exited;
  const recording = await until(
    'the recording is over',
    async () => {
      const { recordings } = await node.api('/api/v1/recordings?stream=links/show');
      return recordings.find(({ state }) => state === 'finished');
    },
    40_000,
  );
  fs.writeFileSync(`${folder}/links.mp4`, await download(node.url + recording.download));
  assert.deepEqual(checksums(`-i ${folder}/links.mp4`), checksums(`-i ${file}`));
});
