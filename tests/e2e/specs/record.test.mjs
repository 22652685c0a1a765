// Recordings in S3, which is moto behind a proxy that can fail.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import net from 'node:net';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { ports, startCluster, startNode } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, download, downloadText, ffmpeg, scratchFolder, send, serve } from '../lib/services.mjs';
import { PEERS } from '../lib/tools.mjs';
import { OUT, until } from '../lib/wait.mjs';

/** A day in miniature has 24 short broadcasts, and the storage is away for several of them. */
const BROADCASTS = STRICT ? 24 : 4;
const SMALL = { size: '320x180', gop: 30, more: ['-b:v', '300k'] };
const fixture = { sockets: new Set(), isAway: false, nodes: [] };
const folder = scratchFolder();

function setStorageAway(isAway) {
  fixture.isAway = isAway;
  if (isAway) for (const socket of fixture.sockets) socket.destroy();
}

before(async () => {
  const port = await ports();
  fixture.moto = new Program('record-moto', 'python3', ['-m', 'moto.server', '-H', '127.0.0.1', '-p', String(port)], {
    PYTHONPATH: PEERS,
  });
  fixture.proxy = net.createServer((client) => {
    const server = net.connect(port, '127.0.0.1');
    for (const [from, to] of [
      [client, server],
      [server, client],
    ])
      from.on('error', () => to.destroy()).pipe(to);
    fixture.sockets.add(
      client.on('close', () => {
        fixture.sockets.delete(client);
        server.destroy();
      }),
    );
    if (fixture.isAway) client.destroy();
  });
  await once(fixture.proxy.listen(0, '127.0.0.1'), 'listening');
  [fixture.browser, fixture.players, fixture.hooks] = await Promise.all([launch(), servePlayers(), serve(() => ({}))]);
  await until(
    'the bucket exists',
    async () => (await fetch(`http://127.0.0.1:${port}/media`, { method: 'PUT' })).ok,
    60_000,
  );
  const options = [
    `endpoint=http://127.0.0.1:${fixture.proxy.address().port}`,
    'region=us-east-1',
    'access_key_id=test',
    'secret_access_key=test',
  ];
  fixture.nodes = await startCluster('record', 3, {
    env: {
      HEADWATER_RECORD: `[{streams="live/*",to="s3://media/shows",options=${JSON.stringify(options)}}]`,
      HEADWATER_WEBHOOKS: `[{url="${fixture.hooks.url}",events=["recording.finished"]}]`,
      HEADWATER_INGEST__RECONNECT_WINDOW: '2s',
    },
  });
  // With B-frames, and every frame different.
  ffmpeg(
    `-f lavfi -i testsrc2=s=320x180:r=25:d=4 -f lavfi -i sine=d=4 -c:v libx264 -preset veryfast -g 25 -b:v 300k -c:a aac ${folder}/show.flv`,
  );
  fixture.frames = checksums(`-i ${folder}/show.flv`);
});
after(async () => {
  await fixture.browser?.close();
  setStorageAway(true);
  fixture.proxy?.close();
  for (const server of [fixture.players, fixture.hooks]) server?.stop();
  for (const program of [...fixture.nodes, fixture.moto]) await program?.kill();
});

const recordingsOf = async (node, stream) => (await node.api(`/api/v1/recordings?stream=${stream}`)).recordings;
const finished = (stream) =>
  fixture.hooks.requests.map(({ body }) => JSON.parse(body)).filter((event) => event.stream === stream);
const save = async (url) => {
  fs.writeFileSync(`${folder}/saved.mp4`, await download(url));
  return `-i ${folder}/saved.mp4`;
};

async function playInHlsJs(url, isDone) {
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  await page.evaluate((source) => {
    // The times of the frames on screen, from the first that is buffered.
    const video = document.querySelector('video');
    const note = (_, { mediaTime }) => {
      window.lastShown = mediaTime;
      window.shown.push(mediaTime - window.hls.bufferController.tracks.video.buffer.buffered.start(0));
      video.requestVideoFrameCallback(note);
    };
    window.shown = [];
    video.requestVideoFrameCallback(note);
    if (source.includes('/clip.m3u8')) {
      // A busy browser reports only some frames, so the clip stands still until its first is reported.
      video.defaultPlaybackRate = 0;
      video.playbackRate = 0;
      const timer = setInterval(() => {
        const age = video.currentTime - window.lastShown;
        if (video.seeking || !(age >= 0 && age < 0.04)) return;
        video.playbackRate = 1;
        clearInterval(timer);
      }, 20);
    }
    return window.play('hls.js', source);
  }, url);
  const seen = await until(
    `hls.js plays ${url}`,
    async () => {
      const now = await page.evaluate(() => ({
        ...window.counts(),
        ended: document.querySelector('video').ended,
        duration: document.querySelector('video').duration,
        time: document.querySelector('video').currentTime,
        shown: window.shown,
      }));
      if (!isDone(now)) throw new Error(JSON.stringify(now));
      return now;
    },
    60_000,
  );
  await page.context().close();
  return seen;
}

test('many broadcasts are complete after an outage of the storage, and clips are right to the frame', async () => {
  const [node, , other] = fixture.nodes;
  for (let number = 0; number < BROADCASTS; number += 1) {
    setStorageAway(number >= 1 && number <= BROADCASTS / 2);
    const args = `-nostdin -loglevel error -re -i ${folder}/show.flv -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/day`;
    assert.equal(await new Program('record-day', 'ffmpeg', args.split(' ')).exited, '0');
    if (fixture.isAway) {
      await until(
        'the problem is told',
        async () => /retried/.test((await node.api('/api/v1/streams/live/day')).recording.upload.problem),
        1500,
      );
      assert.equal((await fetch(`${other.url}/api/v1/recordings`)).status, 503);
    }
    await until(
      'the stream has ended',
      async () => (await fetch(`${node.url}/api/v1/streams/live/day`)).status === 404,
    );
  }
  await until('all are uploaded', () => finished('live/day').length === BROADCASTS, 40_000);
  const recordings = await recordingsOf(other, 'live/day');
  assert.equal(recordings.length, BROADCASTS);
  for (const { download: file } of recordings)
    assert.deepEqual(checksums(await save(other.url + file)), fixture.frames);

  const { playlist, start } = recordings[0];
  const whole = await playInHlsJs(other.url + playlist, ({ ended }) => ended);
  assert.ok(whole.audio > 0 && whole.video >= fixture.frames.length - 1, JSON.stringify(whole));
  const media = await downloadText(`${other.url}/vod/live/day/-/video.m3u8?recording=${recordings[0].id}`);
  const [, zero] = /PROGRAM-DATE-TIME:(\S+)/.exec(media);
  assert.ok(Math.abs(Date.parse(zero) - Date.parse(start)) < 200);
  const dateOf = (frame) => new Date(Date.parse(zero) + frame * 40).toISOString();
  for (const [from, to] of [
    [13, 61],
    [25, 50],
    [98, 99],
  ]) {
    const query = `from=${dateOf(from)}&to=${dateOf(to)}`;
    assert.deepEqual(
      checksums(await save(`${other.url}/vod/live/day/clip.mp4?${query}`)),
      fixture.frames.slice(from, to),
    );
    if (to - from === 1) continue;
    const { shown } = await playInHlsJs(`${other.url}/vod/live/day/clip.m3u8?${query}`, ({ ended }) => ended);
    const keyframe = from - (from % 25);
    const frames = shown.map((seconds) => keyframe + Math.round(seconds * 25));
    // The browser may paint the keyframe before hls.js has sought to the start.
    if (frames[0] === keyframe && keyframe < from) frames.shift();
    assert.equal(frames[0], from, `it shows frames ${frames}`);
    const last = frames.at(-1);
    assert.ok(to % 25 ? last >= to - 1 && last <= to + 3 : last === to - 1, `it ends with frame ${last}`);
  }
  assert.equal((await fetch(`${other.url}/vod/live/day/clip.m3u8?from=yesterday`)).status, 400);

  const page = await open(fixture.browser, 'recordings', `${other.url}/recordings`);
  await page.getByRole('button', { name: 'Play' }).first().click();
  await page.waitForFunction(() => {
    const { mediaTime, seekable } = document.querySelector('headwater-player');
    return seekable && mediaTime > seekable.start + 1000;
  });
  await page.screenshot({ path: `${OUT}/recordings.png` });
  await page.context().close();
});

test('a recording goes on at another origin, and the killed one uploads its spool later', async (t) => {
  const [first, second, third] = fixture.nodes;
  const encoders = [publishRtmp('record-main', first, 'live/final', SMALL)];
  t.after(() => Promise.all(encoders.map((it) => it.kill())));
  const { id } = await until('it is recorded', async () => (await recordingsOf(third, 'live/final'))[0]);
  setStorageAway(true);
  await sleep(4000);
  encoders.push(publishRtmp('record-backup', second, 'live/final?role=backup', SMALL));
  await sleep(3000);
  await first.program.kill();
  await until('the backup is on air', async () => (await second.api('/api/v1/streams/live/final')).publisher);
  setStorageAway(false);
  await first.restart();
  const dvr = await playInHlsJs(`${third.url}/hls/live/final/index.m3u8?dvr=2h`, ({ video }) => video > 60);
  assert.ok(dvr.duration > 7, 'DVR reaches back to the start');
  assert.equal((await (await send(third, 'DELETE', '/api/v1/streams/live/final/-/record')).json()).id, id);
  await until('it is finished', () => finished('live/final').length === 1, 40_000);
  const { playlist } = (await recordingsOf(third, 'live/final'))[0];
  await until('no more than the failover is missing', async () => {
    const media = await downloadText(`${third.url}/vod/live/final/-/video.m3u8?recording=${id}`);
    const segments = [...media.matchAll(/DATE-TIME:(\S+)\n#EXTINF:([\d.]+)/g)].map(([, date, length]) => [
      Date.parse(date),
      length * 1000,
    ]);
    const holes = segments
      .slice(1)
      .map(([date], at) => date - segments[at][0] - segments[at][1])
      .filter((ms) => ms > 200);
    if (holes.length > 1) throw new Error(media);
    return true;
  });
  // hls.js does not end its media source if a discontinuity leaves a hole of under 100 ms.
  await playInHlsJs(third.url + playlist, ({ time, duration }) => time > duration - 0.3);
});

test('DVR plays for a viewer who joins just after a gap', async (t) => {
  const node = await startNode('record-gap', { env: { HEADWATER_RECORD: `[{streams="**",to="${folder}/gap"}]` } });
  const encoder = publishRtmp('record-gap-encoder', node, 'live/gap', SMALL);
  t.after(() => Promise.all([encoder.kill(), node.kill()]));
  const { id } = await until('it is recorded', async () => (await recordingsOf(node, 'live/gap'))[0]);
  const route = '/api/v1/streams/live/gap/-/record';
  await send(node, 'POST', `${route}/pause`);
  await sleep(5000);
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  await send(node, 'POST', route);
  await until('the gap is listed', async () =>
    (await downloadText(`${node.url}/vod/live/gap/-/video.m3u8?dvr=1h&recording=${id}`)).includes('#EXT-X-GAP'),
  );
  await page.evaluate((url) => window.play('hls.js', url), `${node.url}/hls/live/gap/index.m3u8?dvr=1h`);
  await until('it plays', () => page.evaluate(() => window.counts().video > 60));
  await page.context().close();
});

test('a folder: started, paused and stopped by the API, only for viewers of the stream, and deleted when old', async (t) => {
  const access = await serve(({ body }) => ({
    status: JSON.parse(body).action === 'read' && JSON.parse(body).token !== 'paid' ? 403 : 200,
    body: '{"admin": true}',
  }));
  const node = await startNode('record-folder', {
    env: {
      HEADWATER_AUTH__WEBHOOK: `${access.url}/`,
      HEADWATER_RECORD: `[{streams="**",to="${folder}/stored",automatic=false,keep="20s"}]`,
    },
  });
  const encoder = publishRtmp('record-manual', node, 'live/manual', SMALL);
  t.after(() => Promise.all([encoder.kill(), node.kill(), access.stop()]));
  await node.live('live/manual');
  const route = '/api/v1/streams/live/manual/-/record';
  assert.equal((await send(node, 'DELETE', route)).status, 409);
  const answers = [];
  for (const [method, path, waitMs] of [
    ['POST', '', 1500],
    ['POST', '/pause', 3500],
    ['POST', '', 1500],
    ['DELETE', '', 1500],
  ]) {
    answers.push(await (await send(node, method, route + path)).json());
    await sleep(waitMs);
  }
  assert.deepEqual(
    answers.map(({ state }) => state),
    ['recording', 'paused', 'recording', 'finished'],
  );
  const url = node.url + answers[0].playlist;
  assert.equal((await fetch(url)).status, 401);
  const media = new URL((await downloadText(`${url}?token=paid`)).trim().split('\n').at(-1), url);
  const listed = await downloadText(media);
  assert.match(listed, /#EXTINF[^]*#EXT-X-DISCONTINUITY\n[^]*#EXTINF[^]*#EXT-X-ENDLIST/);
  const segment = new URL(/^.*\.m4s$/m.exec(listed)[0], media).href;
  await download(segment);
  assert.equal((await fetch(segment.replace(/~[^/]+\//, ''))).status, 401);
  await until('it is deleted', async () => (await recordingsOf(node, 'live/manual')).length === 0, 40_000);
  await until('its files are', () => fs.readdirSync(`${folder}/stored`, { recursive: true }).length === 0);
});
