// Events, captions, replays and angles in players, held against the times that are drawn into the frames.
// `tests/run long sports --strict` enforces the figures of docs/sports.md.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { choose } from '../lib/controls.mjs';
import { moreFrames, openCustomer, untilElement } from '../lib/customer.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { FRAME_MS, GOP_MS, dateOfZero, defineDrawn, post, publishCamera, segmentWith } from '../lib/match.mjs';
import { LONG, STRICT } from '../lib/options.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { startRelays } from '../lib/relays.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const PROTOCOLS = ['webrtc', 'http'];
/** Between two frames, so that the later one is the event's. */
const HALF_MS = FRAME_MS / 2;
/** Several players draw in software at once. */
const SMALL = { width: 400, height: 300 };
const fixture = useFixture('sports', {
  env: {
    HEADWATER_CAPTIONS: '[{streams="live/*",languages=["de"],channels=["CC1=en"]}]',
    HEADWATER_ANGLES: '[{streams=["match/main","match/goal"],latency="1200ms"},{streams=["past/main","past/goal"]}]',
    HEADWATER_RENDITIONS: '[{streams="ladder/*",ladder=["144p"]}]',
    HEADWATER_RECORD: `[{streams=["live/text","past/*"],to="${scratchFolder()}"}]`,
  },
});

async function publish(t, stream, options) {
  const camera = publishCamera(fixture.node, stream, options);
  t.after(() => camera.kill());
  return Object.assign(camera, { zero: await dateOfZero(fixture.node, stream, camera) });
}

/** Runs in the page: lists the player's events in `window.log`, each with the time in the frame on screen. */
function logEvents() {
  window.log = [];
  let replay;
  // An animation frame follows all callbacks of the same video frame.
  const noteData = () => requestAnimationFrame(() => (window.firstData = window.player.data));
  const awaitFrame = ({ target }) => target.video.requestVideoFrameCallback(noteData);
  document.addEventListener('state', awaitFrame, { capture: true, once: true });
  for (const type of ['state', 'data', 'captions', 'angle', 'replay', 'replay-data', 'error']) {
    const note = ({ detail, target }) => {
      if (type === 'replay') replay = detail.replay;
      const video = type === 'replay-data' ? replay.video : target.video;
      window.log.push({ type, ...detail, shown: video.videoWidth && window.drawn(video) });
    };
    document.addEventListener(type, note, { capture: true });
  }
}

async function watch(t, src, attributes) {
  const body = `<script>(${defineDrawn})(); (${logEvents})()</script>
    <headwater-player id="player" src="${src}" ${attributes} autoplay muted style="width: 320px"></headwater-player>`;
  const page = await openCustomer(t, fixture, `sports-${attributes.replace(/\W+/g, '-')}`, body, { viewport: SMALL });
  await moreFrames(page, 'player');
  return page;
}

const logOf = (page, wanted) => page.evaluate((of) => window.log.filter(({ type }) => type === of), wanted);
const untilLogged = (page, type, isWanted) =>
  until(
    `${type}: ${isWanted}`,
    async () => {
      const log = await logOf(page, type);
      if (log.length === 0 || !isWanted(log.at(-1)))
        throw new Error(JSON.stringify([log.slice(-2), await logOf(page, 'error')]));
      return log;
    },
    30_000,
  );
/** The drawn time of a frame that is still to come. */
const soon = ({ zero }, step = FRAME_MS) => Math.ceil((Date.now() + 1000 - zero) / step) * step;

/** A wrong time shifts all errors. A busy machine skips frames, so only a strict run holds each to the bound. */
function assertWithin(name, errors, boundMs) {
  const sizes = errors.map((error) => (Number.isNaN(error) ? Infinity : Math.abs(error)));
  report(`sports-${name}`, {
    count: errors.length,
    least: Math.min(...errors),
    median: percentile(errors, 0.5),
    most: Math.max(...errors),
  });
  assert.ok(errors.length > 0 && percentile(sizes, STRICT ? 1 : 0) <= boundMs, `${name}: ${errors}`);
}

/** Posts an event for each of 200 frames at `poster`. A viewer is a place's name, its node and a protocol. */
async function checkTicks(t, camera, poster, viewers) {
  const pages = {};
  for (const [place, { url }, protocol] of viewers)
    pages[`${place}-${protocol}`] = await watch(t, `${url}/data/one`, `protocol="${protocol}" servers="${url}"`);
  const zero = await dateOfZero(fixture.node, 'data/one', camera);
  const first = soon(camera) + 1000;
  const times = Array.from({ length: 200 }, (_, at) => first + at * FRAME_MS);
  const tick = (time) => post(poster, 'data/one', 'events', { track: 'tick', data: time, at: zero + time - HALF_MS });
  for (let at = 0; at < times.length; at += 20)
    for (const { late } of await Promise.all(times.slice(at, at + 20).map(tick))) assert.equal(late, false);
  await sleep(zero + times.at(-1) + 500 - Date.now());
  for (const [name, page] of Object.entries(pages)) {
    const [score, ...rest] = await untilLogged(page, 'data', ({ data }) => data === times.at(-1));
    // A player that starts in the past may see the end of the round before.
    const ticks = rest.filter(({ data }) => !(data < first));
    assert.deepEqual(
      [{ score: score.data }, ...(await page.evaluate(() => [window.firstData, window.player.data]))],
      Array(3).fill({ score: { home: 1 } }),
      `${name} has the score from its first frame on`,
    );
    assert.deepEqual(
      ticks.map(({ data }) => data),
      times,
      name,
    );
    assert.deepEqual(
      ticks.find(({ shown, data }) => shown < data),
      undefined,
      `${name} is never early`,
    );
    assertWithin(
      `events-${name}`,
      ticks.map(({ shown, data }) => shown - data),
      FRAME_MS,
    );
  }
  await Promise.all(Object.values(pages).map((page) => page.context().close()));
}

test('200 events fire once and with their frames, at the origin and behind two relays', async (t) => {
  const { node } = fixture;
  const [relays, camera] = await Promise.all([startRelays('sports', node), publish(t, 'data/one')]);
  t.after(() => Promise.all(relays.nodes.map((one) => one.kill())));
  await post(node, 'data/one', 'events', { track: 'score', data: { home: 1 }, state: true });
  const leaf = await relays.leafOf('data/one');
  // By HTTP a viewer starts a little in the past, and must not have the score there.
  await segmentWith(node, 'data/one', ['home'], { isNew: true });
  const viewers = Object.entries({ origin: node, leaf }).flatMap((place) => PROTOCOLS.map((one) => [...place, one]));
  for (const together of STRICT ? viewers.map((one) => [one]) : [viewers]) await checkTicks(t, camera, leaf, together);
});

test('a rendition has the events, and the captions of the video', async (t) => {
  const { node } = fixture;
  const file = `${scratchFolder()}/rung.mp4`;
  await publish(t, 'ladder/one');
  await post(node, 'ladder/one', 'events', { track: 'odds', data: 'five-to-one', state: true });
  const route = await segmentWith(node, 'ladder/one', ['five-to-one'], { track: 'video-144p' });
  const base = `${node.url}/hls/ladder/one/-/video-144p/`;
  const [init] = /init-[^"]+/.exec(await downloadText(`${base}index.m3u8`));
  fs.writeFileSync(file, Buffer.concat([await download(base + init), await download(node.url + route)]));
  assert.match(ffmpeg(`-real_time 1 -f lavfi -i movie=${file}[out0+subcc] -map s -f srt -`), /LINE \d{3}/);
});

/** Runs in the page: plays with the settings of docs/sports.md, and logs as `logEvents` does. */
async function playStock([name, url, language]) {
  const video = document.querySelector('video');
  window.log = [];
  const note = (type, detail) => window.log.push({ type, ...detail, shown: window.drawn(video) });
  const showTag = (tag) => {
    const [track, json] = new TextDecoder().decode(tag.subarray(21)).split('\0');
    note('data', { track, data: JSON.parse(json) });
  };
  let text = '';
  const onFrame = () => {
    video.requestVideoFrameCallback(onFrame);
    const tracks = [...video.textTracks].filter(({ kind, mode }) => kind !== 'metadata' && mode === 'showing');
    const now = tracks
      .flatMap(({ activeCues }) => [...activeCues])
      .map((cue) => cue.text.replace(/<.*?>/g, '').trim())
      .join('|');
    if (now !== text) note('captions', { text: (text = now) });
  };
  video.requestVideoFrameCallback(onFrame);
  if (name === 'hls.js') {
    const hls = new window.Hls({
      enableEmsgKLVMetadata: true,
      enableCEA708Captions: language === 'en' && url.includes('/vod/'),
    });
    const timed = video.addTextTrack('metadata');
    hls.on('hlsFragParsingMetadata', (_, { samples }) => {
      for (const { pts, data } of samples)
        timed.addCue(Object.assign(new VTTCue(pts, pts + 1, ''), { onenter: () => showTag(data) }));
    });
    video.textTracks.addEventListener('addtrack', ({ track }) => {
      if (track.language === language) setTimeout(() => (track.mode = 'showing'));
    });
    hls.loadSource(url);
    hls.attachMedia(video);
  } else if (name === 'shaka') {
    const player = new window.shaka.Player();
    player.addEventListener('metadata', ({ payload }) =>
      note('data', { track: payload.description, data: JSON.parse(payload.data) }),
    );
    player.configure('mediaSource.dispatchAllEmsgBoxes', true);
    await player.attach(video);
    await player.load(url);
    player.selectTextTrack(player.getTextTracks().find((track) => track.language === language));
  } else {
    const player = window.dashjs.MediaPlayer().create();
    player.on('https://aomedia.org/emsg/ID3', ({ event }) => showTag(event.messageData));
    player.initialize(video, url, true);
  }
  await new Promise((resolve) => video.requestVideoFrameCallback(resolve));
}

test('players show both kinds of captions on time and report events, live and in a clip', async (t) => {
  const { node, browser } = fixture;
  const stream = 'live/text';
  const [site, camera] = await Promise.all([servePlayers(), publish(t, stream)]);
  t.after(site.stop);
  const open = async ([name, route, language]) => {
    if (PROTOCOLS.includes(name)) return watch(t, node.url + route, `protocol="${name}" captions="${language}"`);
    const page = await openPlayer(browser, site, name);
    t.after(() => page.context().close());
    await page.setViewportSize({ width: 160, height: 90 });
    await page.evaluate(defineDrawn);
    await page.evaluate(playStock, [name, node.url + route, language]);
    return page;
  };
  /** Each begins with a line of CC1, and ends in the next segment. */
  const speak = async () => {
    const zero = await dateOfZero(node, stream, camera);
    const first = soon(camera, GOP_MS) + GOP_MS / 2;
    const times = [first, first + GOP_MS, first + 2 * GOP_MS];
    for (const time of times) {
      await post(node, stream, 'captions', {
        language: 'de',
        text: `Tor für ${time}`,
        at: zero + time - HALF_MS,
        duration: 1600,
      });
      await post(node, stream, 'events', { track: 'Tor', data: time, at: zero + time - HALF_MS });
    }
    return times;
  };
  const check = async (page, [name, route, language], times) => {
    const label = `${name}-${route.split('/')[1]}-${language}`;
    const events = (await untilLogged(page, 'data', ({ data }) => data >= times.at(-1))).filter(({ data }) =>
      times.includes(data),
    );
    assert.deepEqual(
      events.map(({ track, data }) => [track, data]),
      times.map((time) => ['Tor', time]),
      label,
    );
    if (!language) return;
    const textOf = (time) =>
      language === 'de' ? `Tor für ${time}` : `LINE ${String(Math.floor(time / GOP_MS)).padStart(3, '0')}`;
    const errors = await until(`${label} has shown its captions`, async () => {
      const log = await logOf(page, 'captions');
      return times.map(
        (time) => (log.find(({ text }) => text === textOf(time)) ?? assert.fail(JSON.stringify(log))).shown - time,
      );
    });
    // Stock players look at their cues four times a second.
    assertWithin(`captions-${label}`, errors, PROTOCOLS.includes(name) ? FRAME_MS : 8 * FRAME_MS);
  };
  const round = async (players, timesOf) => {
    const pages = await Promise.all(players.map(open));
    const times = await timesOf();
    await sleep(Math.max(0, camera.zero + times.at(-1) - Date.now()));
    for (const [at, page] of pages.entries())
      await t.test(players[at].join(' '), () => check(page, players[at], times));
    await Promise.all(pages.map((page) => page.context().close()));
    return times;
  };
  const both = (name, route) => ['de', 'en'].map((language) => [name, route, language]);
  const hls = `/hls/${stream}/index.m3u8`;
  const dash = `/dash/${stream}/manifest.mpd`;
  const times = await round(
    [
      ['webrtc', `/${stream}`, 'en'],
      ['http', `/${stream}`, 'de'],
      ['dash.js', dash, ''],
    ],
    speak,
  );
  await round(
    [
      ['hls.js', hls, 'en'],
      ['shaka', hls, 'de'],
    ],
    speak,
  );
  if (LONG) {
    await round(
      [
        ['webrtc', `/${stream}`, 'de'],
        ['http', `/${stream}`, 'en'],
        ['shaka', dash, 'de'],
      ],
      speak,
    );
    await round(
      [
        ['hls.js', hls, 'de'],
        ['shaka', hls, 'en'],
      ],
      speak,
    );
  }
  const [from, to] = [times[0] - 2500, times.at(-1) + 2500].map((time) => new Date(camera.zero + time).toISOString());
  await round(
    ['http', 'hls.js', 'shaka'].flatMap((name) => both(name, `/vod/${stream}/clip.m3u8?from=${from}&to=${to}`)),
    () => times,
  );

  // That is older than the live window by now.
  const page = await watch(t, `${node.url}/${stream}`, 'protocol="webrtc"');
  assert.ok(
    await page.evaluate((at) => window.player.replay({ from: at - 500, to: at + 300 }), camera.zero + times[0]),
  );
  await untilLogged(page, 'replay-data', ({ data }) => data === times[0]);
});

/** Runs in the page: how long the change takes, and how far the two videos are apart then and afterwards. */
async function changeAngle(angle) {
  const { player, drawn } = window;
  const began = performance.now();
  const apart = [];
  const changed = new Promise((resolve, reject) => {
    player.addEventListener('angle', ({ detail }) => resolve(detail.video));
    player.addEventListener('error', ({ detail }) => reject(new Error(detail.reason)));
  });
  player.angle = angle;
  const video = await changed;
  const takenMs = Math.round(performance.now() - began);
  while (apart.push(drawn(video) - drawn(player.video)) < 6) await new Promise((resolve) => setTimeout(resolve, 110));
  player.angle = null;
  return { takenMs, apart };
}

/** Runs in the page: how long a replay takes to move, and where it starts. */
async function startReplay(options) {
  const { player, drawn } = window;
  const began = performance.now();
  if (!(await player.replay(options))) throw new Error(window.log.at(-1).reason);
  const { video } = window.log.findLast(({ type }) => type === 'replay').replay;
  // A video may play for a few milliseconds before it has a frame to draw.
  let first;
  while (Number.isNaN((first = drawn(video))) && video.isConnected) await new Promise((resolve) => setTimeout(resolve));
  if (Number.isNaN(first)) throw new Error('the replay has ended without a frame');
  await new Promise((resolve) => video.requestVideoFrameCallback(resolve));
  return { takenMs: Math.round(performance.now() - began), first };
}

const drawnInAngle = (page) => page.evaluate(() => window.drawn(window.player.player.sports.angles.video));

/** Of a second match, which is recorded during the next test for the one after it. */
let recordedGoal;

test('a viewer changes to a slower encoder’s angle, and replays from either without a recording', async (t) => {
  const { node } = fixture;
  const main = publishCamera(node, 'match/main');
  t.after(() => main.kill());
  const goal = await publish(t, 'match/goal', { start: main.start, delayMs: 400 });
  const past = publishCamera(node, 'past/main', { start: main.start });
  [past, publishCamera(node, 'past/goal', { start: main.start })].forEach(fixture.keep);
  await node.live('past/main');
  recordedGoal = { start: main.start, time: soon(goal) + 2 * GOP_MS };
  await post(node, 'past/main', 'events', { track: 'goal', data: 'then', at: main.start + recordedGoal.time });
  let page;
  for (const protocol of PROTOCOLS) {
    await page?.context().close();
    page = await watch(t, `${node.url}/match/main`, `protocol="${protocol}"`);
    await untilElement(page, 'player', 'it has its latency', ({ stats }) => stats.latencyMs > 1150);
    const time = soon(goal);
    await post(node, 'match/main', 'events', { track: 'goal', data: time, at: main.start + time });
    const changes = [];
    const replays = [];
    while (changes.length < (STRICT ? 20 : 3)) changes.push(await page.evaluate(changeAngle, 'goal'));
    assertWithin(
      `angle-${protocol}`,
      changes.flatMap(({ apart }) => apart),
      2 * FRAME_MS,
    );
    await untilLogged(page, 'data', ({ data }) => data === time);
    const again = soon(goal) - 800;
    await post(node, 'match/main', 'events', { track: 'goal', data: again, at: main.start + again });
    await untilElement(page, 'player', 'the goal is over', ({ mediaTime }) => mediaTime > main.start + again + 400);
    for (const [angle, rate] of [
      ['match/main', 1],
      ['match/goal', 0.5],
    ]) {
      replays.push(
        await page.evaluate(startReplay, { from: main.start + again - 400, to: main.start + again + 200, angle, rate }),
      );
      await untilLogged(page, 'replay', ({ replay }) => replay === null);
    }
    assertWithin(
      `replay-${protocol}`,
      replays.map(({ first }) => first - again + 400),
      FRAME_MS,
    );
    assert.deepEqual(
      (await logOf(page, 'replay-data')).map(({ data }) => data).filter((data) => data !== time),
      [again, again],
    );
    assert.deepEqual(
      (await logOf(page, 'data')).map(({ data }) => data),
      [time, again],
      'a replay fires no live event again',
    );
    assert.equal(await page.evaluate(() => window.player.stats.reconnects), 0, 'the audio has gone on');
    const taken = [changes, replays].map((all) => all.map(({ takenMs }) => takenMs));
    report(`sports-starts-${protocol}`, { angles: taken[0], replays: taken[1] });
    if (STRICT) assert.ok(Math.max(...taken.flat()) < 500);
  }

  await page.evaluate(async (url) => {
    const { Room } = await import(`${url}/sdk/headwater.js`);
    const room = new Room({ src: `${url}/match/main`, player: window.player });
    await new Promise((resolve) => room.addEventListener('state', resolve));
  }, node.url);
  const directed = { from: Date.now() - 8000, to: Date.now() - 2000, angle: 'match/goal', rate: 0.25 };
  const direct = (change) => send(node, 'POST', '/api/v1/rooms/match/main/-/replays', { ...directed, ...change });
  for (const [member, wrong] of Object.entries({ from: Date.now() + 60_000, to: directed.from, rate: 3, angle: 'x' }))
    assert.match((await (await direct({ [member]: wrong })).json()).detail, new RegExp(`^.${member}. must`));
  assert.equal((await direct()).status, 202);
  await page.getByRole('button', { name: 'Replay 0.25×' }).click();
  await untilLogged(page, 'replay', ({ replay }) => replay === null);
  assert.equal(await page.evaluate(() => window.player.replay({ to: Date.now() - 3_600_000 })), false);
  await untilLogged(page, 'error', ({ code }) => code === 'no-replay');

  await choose(page, 'Camera', 'goal');
  await untilLogged(page, 'angle', ({ angle }) => angle === 'match/goal');
  await goal.kill();
  await untilLogged(page, 'angle', ({ angle }) => angle === 'match/main');
  fixture.keep(publishCamera(node, 'match/goal', { start: main.start, delayMs: 100 }));
  await untilLogged(page, 'angle', ({ angle }) => angle === 'match/goal');
  await main.kill();
  const later = soon(goal);
  await until('the angle goes on without the first stream', async () => (await drawnInAngle(page)) > later);
});

test('in the past, another angle has the score’s events, and follows seeks, also while paused', async (t) => {
  const { start, time } = recordedGoal;
  const page = await watch(t, `${fixture.node.url}/past/main`, 'protocol="webrtc"');
  const loaded = [];
  page.on('request', (request) => loaded.push(request.url()));
  await page.evaluate((at) => window.player.replay({ from: at - 1500, to: at + 5000, angle: 'goal' }), start + time);
  await untilLogged(page, 'replay-data', ({ data }) => data === 'then');
  const showsFrom = (least, most) =>
    until(`the angle is at ${least}`, async () => {
      const shown = await drawnInAngle(page);
      assert.equal((await logOf(page, 'angle')).at(-1).angle, 'past/goal');
      assert.ok(shown >= least && shown <= most, `${shown}`);
      return true;
    });
  await page.evaluate((at) => Object.assign(window.player, { angle: 'goal' }).seek(at), start + time);
  await showsFrom(time, time + 7000);
  await page.evaluate((at) => window.player.pause() ?? window.player.seek(at), start + time - 1000);
  await showsFrom(time - 1000 - 2 * FRAME_MS, time - 1000 + 2 * FRAME_MS);
  await page.evaluate(() => window.player.play());
  await showsFrom(time, Infinity);
  assert.ok(await page.evaluate((at) => window.player.replay({ from: at - 2000, to: at, rate: 0.25 }), start + time));
  await page.getByRole('button', { name: 'Replay 0.25×' }).click();
  await untilLogged(page, 'replay', ({ replay }) => replay === null);
  assert.equal(await page.evaluate(() => window.player.live), false, 'ending a replay keeps the place');
  const tracks = loaded.flatMap((url) => /\/vod\/past\/goal\/.*\/(audio|video)[^/]*\/\d+\.m4s/.exec(url)?.[1] ?? []);
  assert.deepEqual([...new Set(tracks)], ['video'], 'an angle needs no audio of its own');
  assert.deepEqual(
    (await logOf(page, 'error')).filter(({ code }) => code.startsWith('no-')),
    [],
  );
});
