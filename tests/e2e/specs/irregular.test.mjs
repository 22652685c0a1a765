// Publishers that pause, drift or change, as real players and ffmpeg get them.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import os from 'node:os';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch } from '../lib/browser.mjs';
import { openSite } from '../lib/library.mjs';
import { FRAME_RATE, flashingClip, framesOf, lipSyncOfFile, psnr, watchLipSync } from '../lib/lip-sync.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { watchPlaylists } from '../lib/playlist-watch.mjs';
import { Program } from '../lib/processes.mjs';
import { download, ffmpeg as runFfmpeg, scratchFolder, send } from '../lib/services.mjs';
import { STATIC_FFMPEG } from '../lib/tools.mjs';
import { report, until } from '../lib/wait.mjs';

const LIP_SYNC_MAX_MS = 80;
const HTTP_PLAYERS = ['hls.js', 'shaka', 'library'];
const folder = scratchFolder();
const fixture = {};
const figures = {};
const publishers = [];

const setClock = (seconds) => fs.writeFileSync(`${folder}/clock`, `${seconds < 0 ? '' : '+'}${seconds}\n`);

before(async () => {
  setClock(-3600);
  const env = {
    HEADWATER_RECORD: `[{streams="live/*",to="${folder}/recordings"}]`,
    HEADWATER_INGEST__RECONNECT_WINDOW: '2s',
  };
  const wrongClock = {
    LD_PRELOAD: `/usr/lib/${os.machine()}-linux-gnu/faketime/libfaketimeMT.so.1`,
    FAKETIME_TIMESTAMP_FILE: `${folder}/clock`,
    FAKETIME_CACHE_DURATION: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  };
  [fixture.browser, fixture.players] = await Promise.all([launch(), servePlayers()]);
  fixture.node = await startNode('irregular', { env });
  fixture.unsetNode = await startNode('irregular-clock', { env: { ...env, ...wrongClock } });
});
afterEach(async () => {
  await Promise.all(fixture.browser.contexts().map((context) => context.close()));
  await Promise.all(publishers.splice(0).map((program) => program.kill()));
});
after(async () => {
  report('irregular', figures);
  await fixture.browser?.close();
  fixture.players?.stop();
  for (const node of [fixture.node, fixture.unsetNode]) await node?.kill();
});

/** Runs in the page: plays a stream, with the node's ClearKey licences if it is encrypted. */
function startPlayer([name, url]) {
  const licenseUrl = new URL('/drm/clearkey', url).href;
  if (url.includes('/locked/')) window.shakaConfig = { drm: { servers: { 'org.w3.clearkey': licenseUrl } } };
  return window.play(name, url);
}

/** hls.js far from the node and fallen behind: it loads segments well after they are listed, and init sections slowly. */
async function openDistantHlsJs() {
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  await page.evaluate(() => {
    window.hlsConfig = { lowLatencyMode: false, maxMaxBufferLength: 1, liveSyncDuration: 5 };
  });
  await page.route('**/init-*.mp4', async (request) => {
    await sleep(300);
    await request.continue();
  });
  return page;
}

/** Opens a player, and waits for its first frame. */
async function play(node, stream, player, route = `hls/${stream}/index.m3u8`) {
  let page;
  if (player === 'library' || player === 'webrtc') {
    const attributes = { src: `${node.url}/${stream}`, protocol: player === 'library' ? 'http' : 'webrtc' };
    page = await openSite({ ...fixture, node }, `irregular-${player}`, attributes);
  } else if (player === 'distant hls.js') {
    page = await openDistantHlsJs();
    await page.evaluate(startPlayer, ['hls.js', `${node.url}/${route}`]);
  } else {
    page = await openPlayer(fixture.browser, fixture.players, player);
    await page.evaluate(startPlayer, [player, `${node.url}/${route}`]);
  }
  const state = () =>
    page.evaluate(() => {
      const { video = document.querySelector('video'), player: library } = window.playerOf?.() ?? {};
      // Players also report what they recover from: a stall, a hinted part that a keyframe has replaced, a wrong clock.
      const errors = library
        ? window.seen.events.filter(({ type, code }) => type === 'error' && code !== 'wrong-clock')
        : window.seen.errors.filter((error) => /fatal|error (?!1001)|media element/.test(error));
      return {
        time: video.currentTime,
        width: video.videoWidth,
        frames: video.getVideoPlaybackQuality().totalVideoFrames,
        reconnects: library?.stats.reconnects ?? 0,
        errors,
        partsWithoutInit: window.partsWithoutInit ?? 0,
      };
    });
  await until(`${player} shows ${stream}`, async () => (await state()).frames > 0);
  // A page cannot read encrypted frames.
  const lipSync = player === 'webrtc' || stream.startsWith('locked/') ? null : await watchLipSync(page);
  return { name: `${stream} in ${player}`, state, lipSync, close: () => page.context().close() };
}

const playAll = ({ node, stream }, players) => Promise.all(players.map((player) => play(node, stream, player)));

/** Publishes a clip at its own pace, or as `pace` says, and watches its playlists. */
async function publish(node, stream, clip, { pace = '-re', ffmpeg = 'ffmpeg' } = {}) {
  const url = `rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`;
  const args = `-nostdin -v warning ${pace} -i ${clip} -c copy -max_interleave_delta 1 -f flv ${url}`;
  const program = new Program(`irregular-${stream.split('/')[1]}`, ffmpeg, args.split(' '));
  publishers.push(program);
  await node.live(stream);
  const began = Date.now();
  const playlistFaults = watchPlaylists([node], stream);
  return { node, stream, clip, program, playlistFaults, at: (seconds) => sleep(began + seconds * 1000 - Date.now()) };
}

async function assertPlaying(players) {
  const earlier = await Promise.all(players.map(({ state }) => state()));
  for (const [at, { name, state }] of players.entries()) {
    const hasGoneOn = ({ time, frames }) => time > earlier[at].time + 1 && frames > earlier[at].frames;
    await until(`${name} plays on`, async () => hasGoneOn(await state()), 5000);
    const { errors, reconnects } = await state();
    assert.deepEqual({ errors, reconnects }, { errors: [], reconnects: 0 }, name);
  }
}

async function assertInitsLoaded(players) {
  for (const { name, state } of players) assert.equal((await state()).partsWithoutInit, 0, name);
}

function assertInSync(name, pairs, least) {
  const lates = pairs.map(({ lateMs }) => lateMs);
  figures[name] = { flashes: lates.length, fromMs: Math.min(...lates), toMs: Math.max(...lates) };
  assert.ok(
    lates.length >= least && lates.every((ms) => Math.abs(ms) <= LIP_SYNC_MAX_MS),
    `${name}: ${JSON.stringify(pairs)}`,
  );
}

async function close(players, least) {
  for (const { name, lipSync } of players.filter((player) => player.lipSync))
    assertInSync(name, await lipSync(), least);
  await Promise.all(players.map((player) => player.close()));
}

/** Waits for the end of a broadcast. Returns its recording, after checking that and the playlists. */
async function finish({ node, stream, program, playlistFaults }, flashes) {
  assert.equal(await program.exited, '0', program.log());
  assert.deepEqual(await playlistFaults(), []);
  const recording = await until(`${stream} is recorded`, async () => {
    const { recordings } = await node.api(`/api/v1/recordings?stream=${stream}`);
    return recordings.find(({ state }) => state === 'finished');
  });
  const file = `${folder}/${stream.split('/')[1]}.mp4`;
  fs.writeFileSync(file, await download(node.url + recording.download));
  assertInSync(`${stream} in its MP4`, await lipSyncOfFile(file), flashes);
  return { ...recording, file };
}

const warningsOf = async ({ node, stream }) => (await node.api(`/api/v1/streams/${stream}`)).warnings.join('\n');

// A low frame rate, and then a still of a minute that begins and ends between two keyframes.
const STILL_S = 19.5;
const MOVES_S = 80.5;
const KEYFRAME_S = 82;
const LECTURE_S = 92;
const LECTURE = `if(between(t,8,16),not(mod(n,${FRAME_RATE})),lt(t,${STILL_S})+gt(t,${MOVES_S}))`;

async function assertFramesAsSent(show, file) {
  const [sent, recorded] = await Promise.all([framesOf(show.clip), framesOf(file)]);
  const shownAt = (frames, seconds) => frames.findLast(({ time }) => time - frames[0].time <= seconds + 0.01);
  const likeness = (seconds) => psnr(shownAt(sent, seconds), shownAt(recorded, seconds));
  const times = sent.map(({ time }) => time - sent[0].time);
  // The encoder takes a moment, so the first frames may come late and the last may be overtaken.
  const reencoded = times.filter((time) => time > MOVES_S + 0.3 && time < KEYFRAME_S - 0.3).map(likeness);
  figures[`${show.stream}, dB`] = { still: likeness(60), reencoded: Math.min(...reencoded) };
  assert.ok(reencoded.length > 10 && reencoded.every((decibels) => decibels > 35), `${show.stream}: ${reencoded}`);
  assert.ok(likeness(60) > 35, `the still of ${show.stream}: ${likeness(60)} dB`);
  const changed = times.filter((time) => (time < STILL_S || time > KEYFRAME_S - 0.01) && likeness(time) < Infinity);
  assert.deepEqual(changed, [], `${show.stream} has its other frames as they were sent`);
}

// Two cores carry the players of one stream, so the second of each pair is only recorded.
for (const encoders of [{ cabac: '-bf 0', 'b-frames': '-bf 3' }, { cavlc: '-profile:v baseline' }]) {
  test(`a low frame rate and a still of a minute: ${Object.keys(encoders).join(', ')}`, async () => {
    const clipOf = ([name, x264]) => flashingClip(`${folder}/${name}.flv`, LECTURE_S, { video: LECTURE, x264 });
    const clips = await Promise.all(Object.entries(encoders).map(clipOf));
    const shows = await Promise.all(
      Object.keys(encoders).map((name, at) => publish(fixture.node, `live/${name}`, clips[at])),
    );
    const [show] = shows;
    const players = await playAll(show, [...HTTP_PLAYERS, 'webrtc']);

    await show.at(30);
    await assertPlaying(players);
    assert.match(await warningsOf(show), /^[^\n]*its last frame is repeated[^\n]*$/);
    for (const player of [...HTTP_PLAYERS, 'webrtc']) {
      const newcomer = await play(show.node, show.stream, player);
      await assertPlaying([newcomer]);
      await newcomer.close();
    }
    await show.at(MOVES_S + 3);
    await assertPlaying(players);
    await show.at(LECTURE_S - 1);
    await close(players, 4);
    for (const each of shows) await assertFramesAsSent(each, (await finish(each, 9)).file);
  });
}

test('a still reaches DASH, SRT, a target, a rendition and encrypted HLS, also at a relay', async (t) => {
  const END_S = 32;
  const targetPort = await ports();
  const env = {
    HEADWATER_DRM: '[{streams="locked/*"}]',
    HEADWATER_RENDITIONS: '[{streams="open/*",ladder=["96p"]}]',
    HEADWATER_PUSH: `[{streams="open/*",to="rtmp://127.0.0.1:${targetPort}/live/key"}]`,
    HEADWATER_INGEST__RECONNECT_WINDOW: '2s',
  };
  const origin = await startNode('irregular-origin', { env });
  t.after(() => origin.kill());
  const relay = await startNode('irregular-relay', { join: origin, relay: true });
  t.after(() => relay.kill());
  const save = (name, input) => {
    const file = `${folder}/${name}.mkv`;
    const args = `-nostdin -v warning ${input} -c copy ${file}`;
    publishers.push(new Program(`irregular-${name}`, 'ffmpeg', args.split(' ')));
    return { name, file, program: publishers.at(-1) };
  };
  const copies = [save('target', `-listen 1 -i rtmp://127.0.0.1:${targetPort}/live/key`)];
  const clip = await flashingClip(`${folder}/outputs.flv`, END_S, { video: 'not(between(t,10.5,20.5))' });
  const shows = await Promise.all(['open/slides', 'locked/lots'].map((stream) => publish(origin, stream, clip)));
  await shows[0].at(2);
  copies.push(save('srt', `-i srt://127.0.0.1:${relay.ports.srt}?streamid=read:open/slides`));
  const tracks = ['video-96p', 'audio'].map((track) => `${relay.url}/hls/open/slides/-/${track}/index.m3u8`);
  const players = await Promise.all([
    play(relay, 'open/slides', 'dash.js', 'dash/open/slides/manifest.mpd'),
    play(relay, 'locked/lots', 'shaka'),
  ]);
  copies.push(save('rendition', `-copyts -i ${tracks[0]} -i ${tracks[1]} -map 0 -map 1`));

  for (const seconds of [17, END_S - 5]) {
    await shows[0].at(seconds);
    await assertPlaying(players);
  }
  await shows[0].at(END_S - 1);
  await close(players, 2);
  for (const { playlistFaults } of shows) assert.deepEqual(await playlistFaults(), []);
  for (const { name, file, program } of copies) {
    await program.exited;
    const times = (await framesOf(file)).map(({ time }) => time);
    const longest = Math.max(...times.slice(1).map((time, at) => time - times[at]));
    assert.ok(times.at(-1) - times[0] > 22 && longest < 0.5, `${name} has no frame for ${longest} s: ${program.log()}`);
    assertInSync(`a still by ${name}`, await lipSyncOfFile(file), 4);
  }
});

test('audio that drifts and loses frames, from a slow clock that sends its buffer first', async () => {
  const END_S = 42;
  // Frames are lost between the beeps.
  const audio = 'not(between(mod(t,3),1,1.1))';
  const clip = await flashingClip(`${folder}/audio.flv`, END_S, { audio, audioSlow: 0.005 });
  const pace = '-readrate 0.98 -readrate_initial_burst 6';
  const sentAt = Date.now();
  const show = await publish(fixture.node, 'live/audio', clip, { pace, ffmpeg: STATIC_FFMPEG });
  const players = await playAll(show, HTTP_PLAYERS);
  await show.at(22);
  await assertPlaying(players);
  assert.match(await warningsOf(show), /audio is missing, and is replaced by silence/);
  await show.at(END_S - 7);
  await close(players, 5);
  const { file } = await finish(show, 11);
  assert.ok((await framesOf(file)).length >= END_S * FRAME_RATE - 1);

  const [from, to] = [-2000, 2000].map((ms) => new Date(sentAt + ms).toISOString());
  fs.writeFileSync(file, await download(`${show.node.url}/vod/${show.stream}/clip.mp4?from=${from}&to=${to}`));
  const seconds = (await framesOf(file)).length / FRAME_RATE;
  assert.ok(Math.abs(seconds - 4) < 0.5, `a clip of 4 s lasts ${seconds}`);
});

test('a node whose clock is set, and a stream that is given a ladder and whose audio pauses', async () => {
  const END_S = 39;
  const clip = await flashingClip(`${folder}/clock.flv`, END_S, { audio: 'not(between(t,19.6,28.5))' });
  const show = await publish(fixture.unsetNode, 'live/clock', clip);
  const players = await playAll(show, [...HTTP_PLAYERS, 'webrtc']);
  await show.at(9);
  setClock(0);
  await show.at(15);
  await assertPlaying(players);
  await send(show.node, 'PUT', '/api/v1/settings/renditions/all', { streams: '**', ladder: ['96p'] });
  const multivariant = `${show.node.url}/hls/${show.stream}/index.m3u8`;
  await until('the ladder is listed', async () => (await (await fetch(multivariant)).text()).includes('video-96p'));
  await show.at(22);
  players.push(await play(show.node, show.stream, 'webrtc'));
  await show.at(26);
  await assertPlaying(players);
  assert.match(await warningsOf(show), /^[^\n]*viewers get silence[^\n]*$/);
  await show.at(END_S - 4);
  await assertPlaying(players);
  await close(players, 4);
  const { end } = await finish(show, 9);
  assert.ok(Math.abs(Date.parse(end) - Date.now()) < 10_000, `the recording ends at ${end}`);
});

test('video that changes its size where a keyframe was expected', async () => {
  const clips = await Promise.all([
    flashingClip(`${folder}/before.flv`, 8, { size: '128x72' }),
    flashingClip(`${folder}/after.flv`, 9),
  ]);
  fs.writeFileSync(`${folder}/sizes.txt`, `file ${clips[0]}\nduration 8\nfile ${clips[1]}\n`);
  runFfmpeg(`-f concat -safe 0 -i ${folder}/sizes.txt -c copy ${folder}/sizes.flv`);
  const show = await publish(fixture.node, 'live/sizes', `${folder}/sizes.flv`);
  const [videoJs, ...players] = await playAll(show, ['video.js (segments)', ...HTTP_PLAYERS]);
  await show.at(6.5);
  const distant = await play(show.node, show.stream, 'distant hls.js');
  await show.at(12);
  await assertPlaying(players);
  await assertInitsLoaded(players);
  await show.at(16);
  await close(players, 2);
  // These are some seconds behind, and meet the gap of the skipped number as a whole segment.
  for (const { name, state } of [videoJs, distant]) {
    await until(`${name} shows the new size`, async () => (await state()).width > 128, 5000);
  }
  await finish(show, 4);
});

test('a publisher that gains audio, goes away for twelve seconds, and returns above the lowest rung', async (t) => {
  runFfmpeg(`-f lavfi -i color=navy:s=256x144 -frames:v 1 ${folder}/slate.png`);
  const env = {
    HEADWATER_FALLBACK: `[{streams="live/*",from="${folder}/slate.png",duration="14s"}]`,
    HEADWATER_RENDITIONS: '[{streams="live/*",ladder=["96p"]}]',
    HEADWATER_RECORD: `[{streams="live/*",to="${folder}/returns"}]`,
  };
  const node = await startNode('irregular-returns', { env });
  t.after(() => node.kill());
  const [small, large] = await Promise.all([
    flashingClip(`${folder}/small.flv`, 14, { size: '128x72' }),
    flashingClip(`${folder}/large.flv`, 14),
  ]);
  runFfmpeg(`-i ${small} -t 4 -an -c copy ${folder}/mute.flv`);
  const first = await publish(node, 'live/returns', `${folder}/mute.flv`);
  await first.program.exited;
  const second = await publish(node, 'live/returns', small);
  await second.at(2);
  const players = await playAll(second, HTTP_PLAYERS);
  await second.program.exited;
  await sleep(8000);
  await assertPlaying(players);
  await second.at(14 + 12);
  const third = await publish(node, 'live/returns', large);
  await third.at(10);
  await assertPlaying(players);
  await assertInitsLoaded(players);
  await third.at(13.5);
  await close(players, 5);
  for (const { playlistFaults } of [first, second]) assert.deepEqual(await playlistFaults(), []);
  await third.program.exited;
  await until(
    'the fallback is ended',
    async () => (await send(node, 'DELETE', '/api/v1/streams/live/returns/-/fallback')).ok,
  );
  await finish(third, 8);
});
