// A stream that never goes dark: players and a restream show its fallback while it has no publisher, also across a
// failover, and then the publisher again.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, read, waitForAudio } from '../lib/browser.mjs';
import { Operator } from '../lib/console.mjs';
import { publishRtmp, publishSrt, publishWhip } from '../lib/encoders.mjs';
import { assertTone } from '../lib/frames.mjs';
import { openSite } from '../lib/library.mjs';
import { BINARY, ports, startCluster, startNode } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { watchPlaylists } from '../lib/playlist-watch.mjs';
import { Program } from '../lib/processes.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send, serve } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const SMALL = { size: '320x180', gop: 30 };
const ABSENCE_MS = 60_000;
/** From the end of the publisher's connection to the fallback on screen, beyond the player's latency. */
const SWITCH_MAX_MS = 2000;
const TONE_HERTZ = 1000;
const fixture = {};
const folder = scratchFolder();
const image = `${folder}/back-soon.png`;
/** As phones and editors save it. */
const movie = `${folder}/loop.mov`;
const events = [];

/** Both files are magenta all over, which the test pattern is not. */
const kindOf = ([red, green, blue]) => (red > 200 && green < 60 && blue > 200 ? 'fallback' : 'publisher');

before(async () => {
  ffmpeg(`-f lavfi -i color=magenta:s=640x360 -frames:v 1 ${image}`);
  ffmpeg(
    `-f lavfi -i color=magenta:s=480x270:r=25:d=3 -f lavfi -i sine=${TONE_HERTZ}:d=3 -c:v libx264 -pix_fmt yuv420p -c:a aac ${movie}`,
  );
  [fixture.browser, fixture.players] = await Promise.all([launch(), servePlayers()]);
  fixture.hook = await serve(({ body }) => {
    events.push(JSON.parse(body));
    return {};
  });
});
after(async () => {
  await fixture.browser?.close();
  fixture.players?.stop();
  fixture.hook?.stop();
});

async function startOrigins(t, name, env) {
  const hooks = `[{url="${fixture.hook.url}",events=["stream.started","stream.ended","publisher.unhealthy"]}]`;
  const nodes = await startCluster(name, 3, { env: { HEADWATER_WEBHOOKS: hooks, ...env } });
  t.after(() => Promise.all(nodes.map((node) => node.kill())));
  return nodes;
}

const eventsOf = (stream) => events.filter((body) => body.stream === stream).map(({ event }) => event);

/** Waits until a stream's owner is one of `nodes`, and is fed as `isFallback` says. Returns that node. */
function ownerAmong(nodes, stream, isFallback) {
  return until(`${stream} has ${isFallback ? 'its fallback' : 'a publisher'}`, async () => {
    const { node, fallback, state } = await nodes[0].api(`/api/v1/cluster/streams/${stream}`);
    return fallback === isFallback && state === 'live' && nodes.find(({ name }) => name === node);
  });
}

/** Runs in the page: notes the mean colour of the video's frames, ten times a second at most. */
function watchColours() {
  const video = window.playerOf?.().video ?? document.querySelector('video');
  const canvas = new OffscreenCanvas(8, 8).getContext('2d', { willReadFrequently: true });
  window.colours = [];
  const onFrame = () => {
    video.requestVideoFrameCallback(onFrame);
    if (Date.now() - window.colours.at(-1)?.at < 100) return;
    canvas.drawImage(video, 0, 0, 8, 8);
    const { data } = canvas.getImageData(0, 0, 8, 8);
    const mean = (channel) => data.filter((_, at) => at % 4 === channel).reduce((sum, value) => sum + value) / 64;
    window.colours.push({ at: Date.now(), colour: [0, 1, 2].map(mean) });
  };
  video.requestVideoFrameCallback(onFrame);
}

/** Something that shows a stream. `frames` lists what it has shown, and when. */
class Screen {
  constructor(name, frames, latencyMs) {
    Object.assign(this, { name, frames, latencyMs });
  }

  static async of(name, page, latencyMs) {
    await page.evaluate(watchColours);
    return Object.assign(new Screen(name, () => page.evaluate(() => window.colours), latencyMs), { page });
  }

  /** Waits for a frame of `kind` after `since`, and returns how long it took. */
  async shows(kind, since) {
    const isWanted = ({ at, colour }) => at > since && kindOf(colour) === kind;
    const first = await until(`${this.name} shows the ${kind}`, async () => (await this.frames()).find(isWanted));
    return first.at - since;
  }

  /** The longest time without a new frame after `since`. */
  async longestFreeze(since) {
    const times = [...(await this.frames()).map(({ at }) => at).filter((at) => at > since), Date.now()];
    return Math.max(...times.map((at, index) => at - (times[index - 1] ?? since)));
  }
}

async function openHlsJs(t, node, stream) {
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  t.after(() => page.context().close());
  await page.evaluate((url) => window.play('hls.js', url), `${node.url}/hls/${stream}/index.m3u8`);
  return Screen.of('hls.js', page, () => page.evaluate(() => window.hls.latency * 1000));
}

async function openLibrary(t, node, stream, protocol) {
  const attributes = { src: `${node.url}/${stream}`, protocol };
  const page = await openSite({ ...fixture, node }, `fallback-${protocol}`, attributes);
  t.after(() => page.context().close());
  return Screen.of(protocol, page, async () => (await read(page, 'whep')).stats.latencyMs);
}

/** ffmpeg as an RTMP server, which listens again after each connection, and counts them. */
function listenByRtmp(t, port) {
  const frames = [];
  const screen = Object.assign(
    new Screen(
      'rtmp',
      () => frames,
      () => 0,
    ),
    { connections: 0 },
  );
  const file = `${folder}/target.rgb`;
  const input = `-nostdin -y -loglevel warning -threads 1 -analyzeduration 500000 -listen 1 -i rtmp://127.0.0.1:${port}/live/key`;
  const output = `-an -vf scale=1:1:flags=area -fps_mode passthrough -threads 1 -pix_fmt rgb24 -flush_packets 1 -f rawvideo ${file}`;
  let program;
  let taken = 0;
  const timer = setInterval(() => {
    if (!program?.alive) {
      fs.writeFileSync(file, '');
      taken = 0;
      program = new Program(`fallback-target-${screen.connections}`, 'ffmpeg', `${input} ${output}`.split(' '));
    }
    const pixels = fs.readFileSync(file);
    if (pixels.length === taken) return;
    if (taken === 0) screen.connections += 1;
    taken = pixels.length;
    frames.push({ at: Date.now(), colour: [...pixels.subarray(-3)] });
  }, 50);
  screen.log = () => program.log();
  t.after(() => {
    clearInterval(timer);
    return program.kill();
  });
  return screen;
}

const allShow = (screens, kind, since) => Promise.all(screens.map((screen) => screen.shows(kind, since)));

async function assertPlayedOn(hls, ...libraries) {
  const { errors } = await hls.page.evaluate(() => window.report());
  assert.deepEqual(
    errors.filter((error) => /fatal|media element/.test(error)),
    [],
  );
  for (const { name, page } of libraries) assert.equal((await read(page, 'whep')).reconnects, 0, name);
}

/** Compares the newest parts of both tracks, and returns their number. */
async function assertSameParts(nodes, stream) {
  let compared = 0;
  for (const track of ['video', 'audio']) {
    const bases = nodes.map(({ url }) => `${url}/hls/${stream}/-/${track}/`);
    const shared = await until(`all nodes list parts of the ${track}`, async () => {
      const playlists = await Promise.all(bases.map((base) => downloadText(`${base}index.m3u8`)));
      const lists = playlists.map((text) => [...text.matchAll(/#EXT-X-PART:.*URI="([^"]+)"/g)].map(([, uri]) => uri));
      const common = lists[0].filter((uri) => lists.every((list) => list.includes(uri)));
      return common.length >= 16 && common.slice(-16);
    });
    for (const uri of shared) {
      const [first, ...others] = await Promise.all(bases.map((base) => download(base + uri)));
      for (const other of others) assert.ok(first.equals(other), `${track}/${uri} differs`);
      compared += 1;
    }
  }
  return compared;
}

test('through a minute without a publisher and a failover, players and a restream show the fallback', async (t) => {
  const stream = 'auction/lot-7';
  const port = await ports();
  const target = listenByRtmp(t, port);
  const nodes = await startOrigins(t, 'fallback', {
    HEADWATER_FALLBACK: `[{streams="auction/*",from="${image}",duration="5m"}]`,
    HEADWATER_PUSH: `[{streams="${stream}",to="rtmp://127.0.0.1:${port}/live/key"}]`,
  });
  const [first, ...others] = nodes;
  let encoder = publishRtmp('fallback-encoder', first, stream, SMALL);
  t.after(() => encoder.kill());
  await first.live(stream);
  const playlistFaults = watchPlaylists(others, stream);
  t.after(playlistFaults);
  const hls = await openHlsJs(t, others[0], stream);
  const webrtc = await openLibrary(t, others[1], stream, 'webrtc');
  const http = await openLibrary(t, others[1], stream, 'http');
  const screens = [hls, webrtc, http, target];
  await allShow(screens, 'publisher', Date.now());
  await sleep(3000);
  const latencies = await Promise.all(screens.map((screen) => screen.latencyMs()));

  const left = Date.now();
  await encoder.kill();
  const switches = await allShow(screens, 'fallback', left);
  for (const node of nodes) {
    const seen = await node.api(`/api/v1/streams/${stream}`);
    assert.deepEqual([seen.fallback, seen.publisher, seen.publisher_elsewhere, seen.health], [true, null, null, null]);
    assert.deepEqual(seen.warnings, []);
  }
  assert.deepEqual((await first.api('/api/v1/sessions')).sessions, []);
  assert.doesNotMatch(await downloadText(`${first.url}/hls/${stream}/-/video/index.m3u8`), /#EXT-X-DISCONTINUITY\n/);
  let parts = await assertSameParts(nodes, stream);
  await sleep(left + ABSENCE_MS / 2 - Date.now());
  assert.equal(target.connections, 1, 'the restream has stayed connected');
  assert.doesNotMatch(target.log(), /\[(h264|NULL) @/);

  const died = Date.now();
  await first.kill();
  const owner = await ownerAmong(others, stream, true);
  await allShow(screens, 'fallback', Date.now() + 3000);
  parts += await assertSameParts(others, stream);
  await sleep(left + ABSENCE_MS - Date.now());
  const freezes = await Promise.all(screens.map((screen) => screen.longestFreeze(died)));
  await allShow(screens, 'fallback', Date.now());

  const back = Date.now();
  encoder = publishSrt('fallback-encoder-again', owner, stream, SMALL);
  const returns = await allShow(screens, 'publisher', back);
  await waitForAudio(webrtc.page, 'whep');
  await allShow(screens, 'publisher', Date.now() + 3000);
  parts += await assertSameParts(others, stream);
  report('fallback', { screens: screens.map(({ name }) => name), latencies, switches, freezes, returns, parts });
  for (const [at, { name }] of screens.entries()) {
    assert.ok(switches[at] < SWITCH_MAX_MS + latencies[at], `${name} took ${switches[at]} ms`);
  }
  await assertPlayedOn(hls, webrtc, http);
  assert.deepEqual(await playlistFaults(), []);
  assert.equal(target.connections, 2, 'the restream has reconnected only from the new owner');
  assert.equal((await owner.api(`/api/v1/streams/${stream}`)).fallback, false);
  assert.deepEqual(eventsOf(stream), ['stream.started', 'stream.ended', 'stream.started']);
});

/** What a recording shows, as runs such as `publisher`, `fallback`. */
function runsIn(url) {
  const args = `-nostdin -loglevel error -i ${url} -an -vf scale=1:1:flags=area -pix_fmt rgb24 -f rawvideo -`;
  const pixels = execFileSync('ffmpeg', args.split(' '));
  const kinds = Array.from({ length: pixels.length / 3 }, (_, at) => kindOf(pixels.subarray(at * 3)));
  return kinds.filter((kind, at) => kind !== kinds[at - 1]);
}

test('a movie plays before the show, moves at a drain and outlives its origin; only breaks are recorded', async (t) => {
  const stream = 'hall/main';
  const nodes = await startOrigins(t, 'standing', {
    HEADWATER_RECORD: `[{streams="${stream}",to="${folder}/recordings"}]`,
    HEADWATER_TRANSCODE__FFMPEG: `${folder}/no-ffmpeg`,
  });
  // The origin that is asked gets the file, and the others do not.
  const web = await serve(() => (web.requests.length === 1 ? { body: fs.readFileSync(image) } : { status: 404 }));
  t.after(web.stop);
  const refused = await send(nodes[1], 'PUT', '/api/v1/settings/fallback/hall', { streams: [stream], from: web.url });
  assert.match((await refused.json()).detail, /^on the origin standing-[13]: from: .* does not have it/);
  const entry = { streams: [stream], from: movie, duration: 'always' };
  assert.equal((await send(nodes[1], 'PUT', '/api/v1/settings/fallback/hall', entry)).status, 201);
  const first = await ownerAmong(nodes, stream, true);
  const [second, viewed] = nodes.filter((node) => node !== first);
  const playlistFaults = watchPlaylists([second, viewed], stream);
  t.after(playlistFaults);
  const hls = await openHlsJs(t, viewed, stream);
  const webrtc = await openLibrary(t, viewed, stream, 'webrtc');
  const screens = [hls, webrtc];
  await allShow(screens, 'fallback', Date.now());
  await waitForAudio(webrtc.page, 'whep');
  assert.deepEqual((await first.api(`/api/v1/streams/${stream}`)).tracks[0].resolution, { width: 480, height: 270 });
  assert.match(await downloadText(`${first.url}/hls/${stream}/-/video/index.m3u8`), /#EXT-X-TARGETDURATION:2\n/);

  execFileSync(BINARY, ['cluster', 'drain', first.name, '--api', first.url]);
  await ownerAmong([second, viewed], stream, true);
  await allShow(screens, 'fallback', Date.now() + 3000);
  execFileSync(BINARY, ['cluster', 'drain', '--end', first.name, '--api', first.url]);
  assert.deepEqual(eventsOf(stream), []);

  let encoder = publishRtmp('standing-encoder', first, stream, { size: '320x180' });
  t.after(() => encoder.kill());
  await allShow(screens, 'publisher', Date.now());
  await allShow(screens, 'publisher', Date.now() + 5000);
  const died = Date.now();
  await first.kill();
  const switches = await allShow(screens, 'fallback', died);
  report('fallback-with-origin', { switches });
  const owner = await ownerAmong([second, viewed], stream, true);
  await sleep(4000);
  // The movie's segments last 2 and 1 s, so its loop ends 1 or 3 s after the start of one.
  await assertTone(`-i ${owner.url}/hls/${stream}/index.m3u8`, TONE_HERTZ, 0, 1.25);

  encoder = publishRtmp('standing-encoder-again', owner === second ? viewed : second, stream, { size: '320x180' });
  await allShow(screens, 'publisher', Date.now());
  await allShow(screens, 'publisher', Date.now() + 3000);
  await encoder.kill();
  await allShow(screens, 'fallback', Date.now() + 3000);
  await assertPlayedOn(hls, webrtc);
  assert.deepEqual(await playlistFaults(), []);
  assert.equal((await send(second, 'PATCH', '/api/v1/settings/fallback/hall', { duration: '1h' })).status, 200);
  await until(
    'the fallback is ended',
    async () => (await send(second, 'DELETE', `/api/v1/streams/${stream}/-/fallback`)).ok,
  );
  const [recording, ...more] = await until('the recording is over', async () => {
    const { recordings } = await second.api(`/api/v1/recordings?stream=${stream}`);
    return recordings.every(({ state }) => state === 'finished') && recordings;
  });
  assert.deepEqual(more, []);
  const runs = runsIn(second.url + recording.download);
  assert.deepEqual(runs, ['publisher', 'fallback', 'publisher']);
});

test('players go on with a first or a later publisher that has Opus, or no audio', async (t) => {
  const encoders = {
    'hall/opus': (at, stream) => publishWhip('first-opus', at, stream, SMALL),
    'hall/later': (at, stream) => publishWhip('later-opus', at, stream, SMALL),
    'hall/mute': (at, stream) => publishRtmp('first-mute', at, stream, { ...SMALL, more: ['-an'] }),
  };
  const entry = `{streams=${JSON.stringify(Object.keys(encoders))},from="${image}",duration="always"}`;
  const origin = await startNode('first-origin', { env: { HEADWATER_FALLBACK: `[${entry}]` } });
  t.after(() => origin.kill());
  const relay = await startNode('first-relay', { join: origin, relay: true });
  t.after(() => relay.kill());
  for (const [stream, publish] of Object.entries(encoders)) {
    const earlier = stream === 'hall/later' && publishRtmp('earlier-aac', origin, stream, SMALL);
    t.after(() => earlier && earlier.kill());
    await until(`${stream} is fed`, async () => (await origin.live(stream)).fallback === !earlier);
    await sleep(earlier ? 2000 : 0);
    // hls.js makes the relay's first request.
    const screens = [
      await openHlsJs(t, relay, stream),
      await openLibrary(t, origin, stream, 'http'),
      await openLibrary(t, relay, stream, 'webrtc'),
    ];
    const playlistFaults = watchPlaylists([origin, relay], stream);
    t.after(playlistFaults);
    if (earlier) {
      await allShow(screens, 'publisher', Date.now());
      await earlier.kill();
    }
    await allShow(screens, 'fallback', Date.now());
    const encoder = publish(origin, stream);
    t.after(() => encoder.kill());
    await allShow(screens, 'publisher', Date.now());
    await allShow(screens, 'publisher', Date.now() + 6000);
    if (stream !== 'hall/mute') await waitForAudio(screens[2].page, 'whep');
    await encoder.stop();
    await allShow(screens, 'fallback', Date.now() + 3000);
    await assertPlayedOn(...screens);
    assert.deepEqual(await playlistFaults(), []);
    await Promise.all(screens.map(({ page }) => page.context().close()));
  }
});

test('a source and a backup encoder go first, an SRT target stays connected, and the duration ends it', async (t) => {
  const camera = 'live/camera';
  const show = 'live/show';
  const other = await startNode('fallback-other');
  t.after(() => other.kill());
  const srt = `srt://127.0.0.1:${other.ports.srt}?streamid=`;
  const standing = `{streams="${camera}",from="${image}",duration="always"}`;
  const env = {
    HEADWATER_FALLBACK: `[${standing},{streams="${show}",from="${image}",duration="4s"}]`,
    HEADWATER_PULL: `[{stream="${camera}",from="${srt}read:${camera}"}]`,
    HEADWATER_PUSH: `[{streams="${show}",to="${srt}publish:live/copy"}]`,
    HEADWATER_INGEST__RECONNECT_WINDOW: '2s',
  };
  const node = await startNode('fallback-sources', { env });
  t.after(() => node.kill());
  const has = (stream, what, fits) => until(`${stream} has ${what}`, async () => fits(await node.live(stream)));
  const publish = (name, at, stream) => {
    const encoder = publishRtmp(`fallback-${name}`, at, stream, SMALL);
    t.after(() => encoder.kill());
    return encoder;
  };
  await has(camera, 'its fallback', ({ fallback }) => fallback);
  publish('camera', other, camera);
  await has(camera, 'its source', ({ fallback, publisher }) => !fallback && publisher?.protocol === 'pull');

  const main = publish('main', node, show);
  const { publisher: target } = await other.live('live/copy');
  const backup = publish('backup', node, `${show}?role=backup`);
  await has(show, 'a backup', ({ redundancy }) => redundancy);
  await main.kill();
  await has(show, 'its backup on air', ({ redundancy }) => redundancy.publishers[0].state === 'on-air');
  assert.match(await downloadText(`${node.url}/metrics`), /^headwater_fallback_starts_total 1$/m);
  await backup.kill();
  await has(show, 'its fallback', ({ fallback }) => fallback);
  const late = publish('late', node, `${show}?role=backup`);
  await has(show, 'a backup instead', ({ fallback, publisher }) => !fallback && publisher);
  await late.kill();
  await has(show, 'its fallback again', ({ fallback }) => fallback);
  assert.equal((await other.live('live/copy')).publisher.id, target.id);
  await until('the stream has ended', async () => (await fetch(`${node.url}/api/v1/streams/${show}`)).status === 404);
});

test('a restream that begins with the fallback has room for the keyframes of the publisher', async (t) => {
  const stream = 'hall/main';
  const other = await startNode('restream-target');
  t.after(() => other.kill());
  const env = {
    HEADWATER_FALLBACK: `[{streams="${stream}",from="${image}",duration="always"}]`,
    HEADWATER_PUSH: `[{streams="${stream}",to="rtmp://127.0.0.1:${other.ports.rtmp}/live/copy"}]`,
  };
  const node = await startNode('restream-origin', { env });
  t.after(() => node.kill());
  await other.live('live/copy');
  const playlistFaults = watchPlaylists([other], 'live/copy');
  t.after(playlistFaults);
  const playlist = () => downloadText(`${other.url}/hls/live/copy/-/video/index.m3u8`);
  await until('the target has two segments', async () => (await playlist()).split('#EXTINF').length > 2);

  const encoder = publishRtmp('restream-encoder', node, stream, { size: '320x180', gop: 60 });
  t.after(() => encoder.kill());
  await until('the publisher is on', async () => !(await node.live(stream)).fallback);
  await sleep(5000);
  assert.match(await playlist(), /#EXT-X-TARGETDURATION:2\n/);
  assert.deepEqual((await other.live('live/copy')).warnings, []);
  assert.deepEqual(await playlistFaults(), []);
});

test('an origin that no longer finds the file is named at the others, until it has the file again', async (t) => {
  const stream = 'hall/main';
  const [first, second, third] = await startOrigins(t, 'lacking');
  const file = `${folder}/moved.png`;
  fs.copyFileSync(image, file);
  const entry = { streams: [stream], from: file, duration: 'always' };
  assert.equal((await send(first, 'PUT', '/api/v1/settings/fallback/hall', entry)).status, 201);
  const owner = await ownerAmong([first, second, third], stream, true);
  const lacking = owner === third ? second : third;
  const warnings = async () => (await owner.live(stream)).warnings;
  await lacking.program.kill();
  fs.rmSync(file);
  await lacking.restart();
  const warning = await until('the owner warns', async () => (await warnings())[0]);
  assert.match(warning, new RegExp(`^the origin ${lacking.name} could not show the fallback: .*No such file`));
  assert.match(await downloadText(`${lacking.url}/metrics`), /^headwater_fallback_files_unreadable 1$/m);
  fs.copyFileSync(image, file);
  await until('the warning has gone', async () => (await warnings()).length === 0);
});

test('the console sets a fallback, shows it and ends it; a file that cannot be used is refused', async (t) => {
  const stream = 'live/talk';
  const node = await startNode('fallback-console');
  t.after(() => node.kill());
  const operator = await Operator.open(fixture.browser, 'fallback', `${node.url}/#/settings/fallback`, {});
  t.after(() => operator.close());
  const config = `${folder}/node.toml`;
  fs.writeFileSync(config, `[[fallback]]\nstreams = "live/*"\nfrom = "${config}"\n`);
  await operator.press('Add an entry');
  await operator.fill({ id: 'talks', streams: 'live/*', from: config });
  await operator.press('Save');
  await operator.isAlerted('it is in an unknown format');
  await operator.check('fallback-refused');
  await operator.fill({ from: image });
  await operator.confirm('Save');

  const encoder = publishRtmp('fallback-console-encoder', node, stream, SMALL);
  t.after(() => encoder.kill());
  await until('the video has begun', async () => (await node.live(stream)).tracks[0]?.frame_rate);
  await encoder.kill();
  await operator.page.goto(`${node.url}/#/streams/${stream}`);
  await operator.sees('Viewers see the fallback');
  await operator.check('fallback');
  await operator.press('End the fallback');
  await operator.confirm('End it');
  await operator.sees('Not live');

  assert.match(spawnSync(BINARY, ['check', config], { encoding: 'utf8' }).stderr, /fallback: from: .*unknown format/);
  await assert.rejects(startNode('fallback-refused', { args: ['-c', config] }), /fallback: from: .*unknown format/);
  fs.writeFileSync(`${folder}/reloaded.toml`, '');
  const reloaded = await startNode('fallback-reloaded', { args: ['-c', `${folder}/reloaded.toml`] });
  t.after(() => reloaded.kill());
  fs.copyFileSync(config, `${folder}/reloaded.toml`);
  assert.match(spawnSync(BINARY, ['reload', '--api', reloaded.url], { encoding: 'utf8' }).stderr, /unknown format/);
});
