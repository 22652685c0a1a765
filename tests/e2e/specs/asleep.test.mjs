// The first user of a source that is asleep or dormant, at its origin and at a relay. Each has a source of its own.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { launch, open, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { assertTone, breaksIn, frameChecksums } from '../lib/frames.mjs';
import { startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { OUT, until } from '../lib/wait.mjs';

const folder = scratchFolder();
const PLACES = ['origin', 'relay'];
const STREAMS = [
  'recorded',
  'native',
  ...PLACES.flatMap((place) => ['hls', 'srt', 'whep'].map((use) => `${place}-${use}`)),
];
/** Keeps the only keyframe of a stream for as long as that lasts. */
const LONG_WINDOW = { HEADWATER_MEDIA__WINDOW: '90s' };
const fixture = {};

before(async () => {
  // Keyframes are further apart than viewers of other streams wait.
  ffmpeg(
    `-f lavfi -i testsrc2=s=160x90:r=10:d=8 -f lavfi -i sine=440:d=8 -c:v libx264 -preset ultrafast -g 80 -c:a aac ${folder}/show.mp4`,
  );
  fixture.sent = await frameChecksums(`-i ${folder}/show.mp4`);
  [fixture.far, fixture.browser] = await Promise.all([startNode('asleep-far', { env: LONG_WINDOW }), launch()]);
  const args = `-nostdin -v warning -re -stream_loop 99 -i ${folder}/show.mp4 -c copy -f flv rtmp://127.0.0.1:${fixture.far.ports.rtmp}/live/show`;
  fixture.encoder = new Program('asleep-encoder', 'ffmpeg', args.split(' '));
  await fixture.far.live('live/show');
  const from = `srt://127.0.0.1:${fixture.far.ports.srt}?streamid=read:live/show`;
  fixture.origin = await startNode('asleep-origin', {
    env: {
      HEADWATER_LIMITS__AWAKE_SOURCES: '0',
      HEADWATER_LIMITS__READY_SOURCES: '0',
      HEADWATER_PULL: `[${STREAMS.map((stream) => `{stream="${stream}",from="${from}"}`)}]`,
      HEADWATER_RECORD: `[{streams="recorded",to="${folder}/stored",automatic=false}]`,
    },
  });
  fixture.relay = await startNode('asleep-relay', { join: fixture.origin, relay: true });
  for (const stream of STREAMS) {
    await until(`${stream} has a thumbnail`, () =>
      download(`${fixture.origin.url}/api/v1/streams/${stream}/-/thumbnail.jpg`),
    );
  }
});
after(async () => {
  await fixture.browser?.close();
  for (const name of ['encoder', 'relay', 'origin', 'far']) await fixture[name]?.kill();
});

async function assertWhole(url) {
  const frames = await frameChecksums(`-analyzeduration 1M -i ${url} -frames:v 20`);
  assert.deepEqual([frames.length, breaksIn(frames, fixture.sent, url)], [20, 0]);
}

async function byHls(place) {
  const url = `${fixture[place].url}/hls/${place}-hls/index.m3u8`;
  assert.match(await downloadText(url), /CODECS="avc1[^"]*mp4a/);
  for (const track of ['video', 'audio'])
    assert.match(await downloadText(new URL(`-/${track}/index.m3u8`, url).href), /#EXTINF/);
  await assertWhole(url);
}

const bySrt = (place) => assertWhole(`srt://127.0.0.1:${fixture[place].ports.srt}?streamid=read:${place}-srt`);

async function byWhep(place, node = fixture[place]) {
  const page = await open(fixture.browser, node.name, `${node.url}/play/${place}-whep?protocol=webrtc&log=1`);
  await waitForFrames(page, 'whep', { frames: 20 });
  await waitForAudio(page, 'whep');
  assert.deepEqual(page.failures, []);
  await page.context().close();
}

async function byChromiumsOwnPlayer() {
  const page = await open(fixture.browser, 'asleep-native', `${fixture.origin.url}/healthz`, { bypassCSP: true });
  await page.setContent('<video muted autoplay src="/hls/native/index.m3u8"></video>');
  const outcome = () => page.$eval('video', (video) => video.error?.message ?? video.currentTime > 1);
  assert.equal(await until('it plays', outcome, 60_000), true);
}

async function byRecording() {
  const { origin } = fixture;
  await send(origin, 'POST', '/api/v1/streams/recorded/-/record');
  const isLong = ({ start, end }) => Date.parse(end) - Date.parse(start) > 9000;
  const recording = await until(
    'it is recorded',
    async () => (await origin.api('/api/v1/recordings')).recordings.find(isLong),
    60_000,
  );
  await assertWhole(origin.url + recording.download);
  await assertTone(`-i ${origin.url}${recording.download}`, 440);
}

test('the console says which cameras sleep, and why', async () => {
  const page = await open(fixture.browser, 'asleep-console', `${fixture.origin.url}/#/sources`);
  const pills = page.getByText('Asleep', { exact: true });
  await until('all are shown asleep', async () => (await pills.count()) === STREAMS.length);
  assert.match(await page.locator('main').innerText(), /waits for a keyframe, since .* ready_sources = 0/);
  await page.screenshot({ path: `${OUT}/asleep-console.png` });
  await page.context().close();
});

test('every first viewer, and a recording, gets whole video from the next keyframe on', async () => {
  const { sources } = await fixture.origin.api('/api/v1/sources');
  for (const source of sources) assert.match(source.sleep_reason, /ready_sources = 0/, source.stream);
  const uses = [
    byRecording(),
    byChromiumsOwnPlayer(),
    ...PLACES.flatMap((place) => [byHls(place), bySrt(place), byWhep(place)]),
  ];
  assert.deepEqual(
    (await Promise.allSettled(uses)).flatMap(({ reason }) => reason ?? []),
    [],
  );
});

test('by default none of 40 sources sleeps, and a first viewer needs no new keyframe', async (t) => {
  // The stream has one keyframe, so a viewer who waited for the next would never start.
  const file = `${folder}/one-keyframe.mp4`;
  ffmpeg(`-f lavfi -i testsrc2=s=160x90:r=5:d=90 -f lavfi -i sine=440:d=90
    -c:v libx264 -preset ultrafast -g 9999 -sc_threshold 0 -c:a aac -b:a 24k ${file}`);
  const args = `-nostdin -v warning -re -i ${file} -c copy -f flv rtmp://127.0.0.1:${fixture.far.ports.rtmp}/live/once`;
  const encoder = new Program('dormant-encoder', 'ffmpeg', args.split(' '));
  t.after(() => encoder.kill());
  await fixture.far.live('live/once');

  const from = `srt://127.0.0.1:${fixture.far.ports.srt}?streamid=read:live/once`;
  const unused = Array.from({ length: 38 }, (_, number) => `unused-${number}`);
  const pulls = [...unused, 'origin-whep', 'relay-whep'].map((stream) => `{stream="${stream}",from="${from}"}`);
  const origin = await startNode('dormant-origin', { env: { ...LONG_WINDOW, HEADWATER_PULL: `[${pulls}]` } });
  t.after(() => origin.kill());
  const relay = await startNode('dormant-relay', { env: LONG_WINDOW, join: origin, relay: true });
  t.after(() => relay.kill());
  const sources = await until('all sources have media', async () => {
    const list = await origin.api('/api/v1/sources');
    return list.sources.every(({ state, problem }) => state === 'connected' && !problem) && list.sources;
  });
  assert.deepEqual(
    sources.map(({ activity }) => activity),
    pulls.map(() => 'dormant'),
  );
  await Promise.all([byWhep('origin', origin), byWhep('relay', relay)]);
});
