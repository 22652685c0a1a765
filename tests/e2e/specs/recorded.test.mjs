// What a recording keeps of unusual streams, as browsers play it; and what a rendition keeps of its source.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { assertTone, frameChecksums, tracksOf, withoutFillers } from '../lib/frames.mjs';
import { ports } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { download, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { OUT, until } from '../lib/wait.mjs';

const folder = scratchFolder();
const TARGET = `rtmp://127.0.0.1:${await ports()}/live/key`;
const fixture = useFixture('recorded', {
  env: {
    HEADWATER_RECORD: `[{streams="live/*",to="${folder}/stored"},{streams="vp8",to="${folder}/stored"}]`,
    HEADWATER_PUSH: `[{streams="vp8",to="${TARGET}"}]`,
    HEADWATER_RENDITIONS: '[{streams="colours/*",ladder=["90p"],when="always"}]',
    HEADWATER_INGEST__RECONNECT_WINDOW: '1s',
  },
});
let players;
before(async () => {
  players = await servePlayers();
});
after(() => players?.stop());

function publish(stream, args) {
  const to = `-f mpegts srt://127.0.0.1:${fixture.node.ports.srt}?streamid=publish:${stream}`;
  const words = `-nostdin -loglevel warning -re ${args} ${to}`.split(/\s+/);
  return fixture.keep(new Program(`recorded-${stream.replace('/', '-')}`, 'ffmpeg', words));
}

const recordingOf = (stream, fits) =>
  until(
    `${stream} is recorded`,
    async () => (await fixture.node.api(`/api/v1/recordings?stream=${stream}`)).recordings.find(fits),
    40_000,
  );
const lasts = (seconds) => (recording) => Date.parse(recording.end) - Date.parse(recording.start) > seconds * 1000;
const isFinished = ({ state }) => state === 'finished';

/** Opens `path` in a player, and returns the page and a function that waits until its `<video>` fits. */
async function play(t, player, path) {
  const page = await openPlayer(fixture.browser, players, player);
  t.after(() => page.context().close());
  await page.evaluate(([name, url]) => window.play(name, url), [player, fixture.node.url + path]);
  const look = () => {
    const { currentTime, duration, ended, seeking, error, played } = document.querySelector('video');
    const seconds = Array.from({ length: played.length }, (_, at) => played.end(at) - played.start(at));
    return { currentTime, duration, ended, seeking, error: error?.message, played: seconds.reduce((a, b) => a + b, 0) };
  };
  const wait = (what, fits) =>
    until(
      `${player} ${what}`,
      async () => {
        const now = await page.evaluate(look);
        if (!fits(now)) throw new Error(JSON.stringify(now));
        return now;
      },
      40_000,
    );
  return { page, wait };
}

test('a recording has both languages while its video pauses, plays through that, and seeks as a file', async (t) => {
  // From MPEG-TS, ffmpeg would send the last two frames before the pause only after it.
  const file = `${folder}/talk.mkv`;
  ffmpeg(`-f lavfi -i testsrc2=s=320x180:r=25:d=12 -f lavfi -i sine=440:d=12 -f lavfi -i sine=880:d=12 -map 0 -map 1 -map 2
    -vf select=not(between(t\\,2.5\\,8.99)) -fps_mode passthrough -c:v libx264 -preset ultrafast -force_key_frames 1,2,9,10,11
    -c:a aac -metadata:s:a:0 language=eng -metadata:s:a:1 language=deu -max_interleave_delta 0 ${file}`);
  publish('live/talk', `-i ${file} -map 0 -c copy -max_interleave_delta 100000 -pes_payload_size 0`);

  // While it grows, a player gets one length of it.
  const { download: path, playlist } = await recordingOf('live/talk', lasts(1.5));
  const growing = await fetch(fixture.node.url + path, { headers: { range: 'bytes=0-' } });
  assert.deepEqual([growing.status, growing.redirected], [206, true]);
  const early = Buffer.from(await growing.arrayBuffer());
  await recordingOf('live/talk', (recording) => isFinished(recording) && lasts(11)(recording));
  assert.deepEqual(await download(growing.url), early);
  const resumed = await fetch(fixture.node.url + path, { headers: { range: 'bytes=9-' } });
  assert.deepEqual(Buffer.from(await resumed.arrayBuffer()), early.subarray(9));
  await download(fixture.node.url + path);
  const stale = await fetch(fixture.node.url + path, {
    headers: { range: 'bytes=9-', 'if-range': growing.headers.get('etag') },
  });
  assert.equal(stale.status, 200);
  fs.writeFileSync(`${folder}/talk.mp4`, Buffer.from(await stale.arrayBuffer()));

  const sent = await frameChecksums(`-i ${file}`);
  const { frames, pauses } = withoutFillers(await frameChecksums(`-i ${folder}/talk.mp4`), sent);
  assert.deepEqual([frames.slice(0, sent.length - 5), pauses], [sent.slice(0, -5), 1]);
  const [, ...audio] = await tracksOf(`${folder}/talk.mp4`);
  assert.deepEqual(
    audio.map(({ tags, nb_frames: count }) => [tags.language, count > 500]),
    [
      ['eng', true],
      ['deu', true],
    ],
  );
  await assertTone(`-ss 4 -i ${folder}/talk.mp4`, 880, 1);

  assert.equal((await tracksOf(fixture.node.url + playlist)).length, 3);
  const hls = await play(t, 'hls.js', playlist);
  assert.ok((await hls.wait('plays to the end', ({ ended }) => ended)).played > 11, 'it skips the pause');
  assert.deepEqual(await hls.page.evaluate(() => window.hls.audioTracks.map(({ lang }) => lang)), ['en', 'de']);

  const { page, wait } = await play(t, 'native', path);
  assert.ok(Math.abs((await wait('begins', ({ currentTime }) => currentTime > 0)).duration - 12) < 0.5);
  await page.evaluate(() => Object.assign(document.querySelector('video'), { currentTime: 10.5 }));
  await wait('seeks', ({ ended, played }) => ended && played < 10);
});

test("a browser's VP8 is recorded with its video, and pushed as H.264 and AAC", async (t) => {
  const args = `-nostdin -loglevel warning -listen 1 -i ${TARGET} -t 2 -c copy ${folder}/pushed.mkv`;
  const target = fixture.keep(new Program('recorded-target', 'ffmpeg', args.split(' ')));
  const publisher = await publishPattern(fixture, 'vp8', { codec: 'VP8', width: '320', height: '180' });
  await recordingOf('vp8', lasts(5));
  await send(fixture.node, 'DELETE', '/api/v1/streams/vp8/-/record');
  const { download: path, playlist } = await recordingOf('vp8', isFinished);
  await until('the target has two seconds', () => target.ended === '0');
  assert.deepEqual((await tracksOf(`${folder}/pushed.mkv`)).map(({ codec_name: codec }) => codec).sort(), [
    'aac',
    'h264',
  ]);
  await publisher.context().close();
  assert.ok(new Set(await frameChecksums(`-i ${fixture.node.url}${path}`)).size > 30);
  const { page, wait } = await play(t, 'hls.js', playlist);
  await wait('plays', ({ currentTime }) => currentTime > 2);
  assert.ok((await page.evaluate(() => window.counts().video)) > 10);
});

test("a rendition has its source's colours and aspect ratio", async () => {
  const x265 = 'libx265 -x265-params log-level=none:pools=none:bframes=0:open-gop=0';
  for (const [name, codec, matrix, range] of [
    ['h264', 'libx264', 'bt2020nc', 'tv'],
    ['h265', x265, 'bt709', 'pc'],
  ]) {
    const pattern = '-f lavfi -i testsrc2=s=240x180:r=10,setsar=4/3';
    const encoder = publish(
      `colours/${name}`,
      `${pattern} -c:v ${codec} -preset ultrafast -tune zerolatency -g 10 -colorspace ${matrix} -color_range ${range}`,
    );
    const url = `${fixture.node.url}/hls/colours/${name}/-/video-90p/index.m3u8`;
    await until(`${name} has a rendition`, async () => (await download(url)).includes('#EXTINF'), 40_000);
    const [video] = await tracksOf(url);
    const aspect = video.display_aspect_ratio?.split(':') ?? [video.width, video.height];
    assert.deepEqual([video.color_space, video.color_range, aspect[0] / aspect[1]], [matrix, range, 16 / 9]);
    await encoder.kill();
  }
});

test('the page offers parts of a long recording in local time, and names a storage that fails', async (t) => {
  const context = await fixture.browser.newContext({ timezoneId: 'Europe/Berlin' });
  t.after(() => context.close());
  const page = await context.newPage();
  const recording = {
    stream: 'cam/gate',
    id: 'month',
    state: 'recording',
    start: '2027-01-01T08:00:00Z',
    end: '2027-01-31T12:00:00Z',
    download: '/whole.mp4',
  };
  const json = { recordings: [recording], total: 1, problems: ['s3://media: the storage does not answer'] };
  await page.route('**/api/v1/recordings', (route) => route.fulfill({ json }));
  await page.goto(`${fixture.node.url}/recordings`);
  await page.getByText('s3://media: the storage does not answer').waitFor();
  await page.getByRole('button', { name: 'Play and cut' }).click();
  const address = async () => decodeURIComponent(await page.getByText('Download MP4').getAttribute('href'));
  assert.equal(await address(), '/vod/cam/gate/clip.mp4?from=2027-01-31T11:00:00.000Z&to=2027-01-31T12:00:00.000Z');
  await page.getByLabel('From').fill('2027-01-10T00:30');
  await page.getByLabel('Length').selectOption('1 day');
  assert.match(await address(), /from=2027-01-09T23:30:00.000Z&to=2027-01-10T23:30:00.000Z/);
  await page.screenshot({ path: `${OUT}/recordings-long.png` });
  await page.getByLabel('Length').selectOption('All of it');
  assert.equal(await address(), '/whole.mp4');
  await page.getByLabel('From').fill('2027-01-11T00:30');
  assert.match(await address(), /from=2027-01-10T23:30:00.000Z&to=2027-01-11T00:30:00.000Z/);
});

test('the list names a folder that can be read but not written', async () => {
  fs.mkdirSync(`${folder}/stored/live/blocked`, { recursive: true });
  fs.writeFileSync(`${folder}/stored/live/blocked/-`, '');
  publish('live/blocked', '-f lavfi -i sine=d=30 -c:a aac');
  const problems = async (query = '') => (await fixture.node.api(`/api/v1/recordings${query}`)).problems;
  await until('it is named', async () => /stored: uploads fail/.test(await problems()));
  assert.deepEqual(await problems('?stream=live/talk'), []);
  fs.rmSync(`${folder}/stored/live/blocked/-`);
  await until('it works again', async () => (await problems()).length === 0);
});
