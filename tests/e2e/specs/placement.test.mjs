// Viewers find a node with room: a crowd at one relay, stock players at a draining one, and viewers far from theirs.
import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { LOADTEST, loadtest, words } from '../../peers/measure.mjs';
import { launch, open, waitUntilLive } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { forwardedFrom, geoSettings } from '../lib/geo.mjs';
import { eventOf, openSite } from '../lib/library.mjs';
import { startCluster, startNode } from '../lib/node.mjs';
import { PLAYERS, openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { ffmpeg, send } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'live/final';
const CROWD = 300;
const HOLDS = 100;
const TOKEN = sign({ play: [STREAM] });
const PLAYLIST = `/hls/${STREAM}/index.m3u8`;

let browser;
let players;
const running = [];

before(async () => {
  browser = await launch();
  players = await servePlayers();
});
afterEach(async () => {
  for (const context of browser.contexts()) await context.close();
  for (const one of running.splice(0).reverse()) await one.kill();
});
after(async () => {
  players?.stop();
  await browser?.close();
});

const kept = (one) => {
  running.push(one);
  return one;
};

/** Relays in these regions, once each knows the loads of all. They have no key, and so cannot check a token. */
async function startRelays(origin, regions, env = {}) {
  const relays = [];
  for (const [number, region] of regions.entries()) {
    const options = { args: ['--region', region], join: origin, relay: true, env };
    relays.push(kept(await startNode(`${origin.name}-relay-${number}`, options)));
  }
  await untilLoadsAreKnown(origin);
  return relays;
}

async function untilLoadsAreKnown(origin) {
  const { nodes } = await origin.api('/api/v1/cluster');
  const reported = async () => (await origin.api('/api/v1/cluster/load')).nodes.length;
  await until('all nodes have reported', async () => (await reported()) === nodes.length);
  // Nodes report once a second, and get the others' reports in the answer.
  await sleep(2500);
}

/** An origin with a stream that costs little. */
async function startSmallStream(name) {
  const origin = kept(await startNode(name, { env: KEYS }));
  const line = `publish --publish whip:1 --stream ${STREAM} --bitrate 200kbps --fps 10 --size 320x180 --no-audio`;
  const token = sign({ publish: [STREAM] });
  kept(new Program(`${name}-encoder`, LOADTEST, words(`${line} --hold 5m --server ${origin.url} --token ${token}`)));
  await origin.live(STREAM);
  return origin;
}

test('300 viewers by WHEP come to one of four relays that hold 100 each, and all play', async () => {
  const origin = await startSmallStream('whep');
  // A sixteenth of the sessions is for publishers.
  const relays = await startRelays(origin, Array(4).fill('far'), { HEADWATER_LIMITS__SESSIONS: '106' });
  const sessionsAt = () =>
    Promise.all([origin, ...relays].map(async (node) => (await node.api('/api/v1/node')).sessions));
  const sum = (counts) => counts.reduce((a, b) => a + b);
  const everybody = until('all have a session', async () => {
    const [, ...counts] = await sessionsAt();
    return sum(counts) === CROWD && counts;
  });
  // It follows two redirects at most, drops the token at each, and fails if a viewer does not play.
  const line = `view --stream ${STREAM} --whep ${CROWD} --fps 10 --no-audio --ramp 3s --hold 8s --token ${TOKEN}`;
  const [counts, { viewers }] = await Promise.all([everybody, loadtest(relays[0], line)]);
  report('placement-whep', { counts });
  assert.deepEqual([viewers[0].failed, viewers[0].without_frames], [0, 0]);
  assert.ok(Math.max(...counts) <= HOLDS, String(counts));
});

async function download(url) {
  const response = await fetch(url);
  assert.equal(response.status, 200, url.toString());
  return response.arrayBuffer();
}

/** Plays whole segments as a plain HLS player does, from three before the end. Returns the node that it played from. */
async function playSegments(node, viewer, signal) {
  const authorization = `Bearer ${sign({ play: [STREAM], sub: `viewer-${viewer}`, max_sessions: 1 })}`;
  const first = await fetch(node.url + PLAYLIST, { headers: { authorization } });
  assert.equal(first.status, 200);
  const playlist = new URL((await first.text()).match(/^[^#\n].*$/m)[0], first.url);
  const loaded = new Set();
  while (!signal.aborted) {
    const segments = new TextDecoder().decode(await download(playlist)).match(/^[^#\n].*$/gm);
    for (const name of segments.slice(-3).filter((one) => !loaded.has(one))) {
      await download(new URL(name, playlist));
      loaded.add(name);
    }
    await sleep(2000);
  }
  assert.ok(loaded.size >= 3, `${loaded.size} segments`);
  return playlist.origin;
}

test('300 viewers by HLS come to one of four relays with the capacity for 100 each, and none gets over 120', async () => {
  const origin = await startSmallStream('hls');
  const bitrate = await until('the bitrate is known', async () => {
    await sleep(6000);
    const text = await (await fetch(`${origin.url}${PLAYLIST}?token=${TOKEN}`)).text();
    return Number(/AVERAGE-BANDWIDTH=(\d+)/.exec(text)[1]);
  });
  const capacity = `${Math.round((HOLDS * bitrate) / 1000)}kbps`;
  const relays = await startRelays(origin, Array(4).fill('far'), { HEADWATER_CLUSTER__CAPACITY: capacity });
  // Half come at once, before any relay has the stream. The others come while those load their first segments.
  const signal = AbortSignal.timeout(25_000);
  const viewers = Array.from({ length: CROWD }, async (_, viewer) => {
    await sleep(Math.max(0, viewer - CROWD / 2) * 100);
    return playSegments(relays[0], viewer, signal);
  });
  const playedAt = await Promise.all(viewers);
  const counts = [origin, ...relays].map(({ url }) => playedAt.filter((one) => one === url).length);
  report('placement-hls', { counts });
  assert.ok(Math.max(...counts) <= HOLDS * 1.2, String(counts));
  assert.equal(counts[0], 0, 'the relays have room, so nobody leaves their region');
});

async function mediaBytesOf(node) {
  const metrics = await (await fetch(`${node.url}/metrics`)).text();
  const counters = metrics.matchAll(/^headwater_hls_sent_bytes_total\{route="(?:part|segment|init)"\} (\d+)/gm);
  return [...counters].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

test('stock players, the library and a publishing page follow a draining node to another, with their rights', async () => {
  const [first, second] = await startCluster('draining', 2, { env: KEYS });
  running.push(first, second);
  kept(publishRtmp('draining-encoder', second, `${STREAM}?token=${sign({ publish: [STREAM] })}`, { size: '320x180' }));
  await second.live(STREAM);
  await untilLoadsAreKnown(first);
  assert.ok((await send(first, 'PUT', '/api/v1/cluster/nodes/draining-1/drain')).ok);

  const redirect = await fetch(`${first.url}${PLAYLIST}?token=${TOKEN}`, { redirect: 'manual' });
  assert.deepEqual([redirect.status, redirect.headers.get('cache-control')], [307, 'no-store']);
  assert.ok(!redirect.headers.get('location').includes(TOKEN));
  assert.equal((await fetch(first.url + PLAYLIST, { redirect: 'manual' })).status, 401);

  const manifest = `/dash/${STREAM}/manifest.mpd`;
  const stock = [...PLAYERS.map((player) => [player, PLAYLIST]), ['dash.js', manifest], ['shaka', manifest]];
  for (const [player, path] of stock) {
    const page = await openPlayer(browser, players, player);
    await page.evaluate(([name, url]) => window.play(name, url), [player, `${first.url}${path}?token=${TOKEN}`]);
    await until(`${player} plays ${path}`, () => page.evaluate(() => window.seen.frames.length > 30), 30_000);
    await page.context().close();
    assert.equal(await mediaBytesOf(first), 0, player);
  }
  ffmpeg(`-i ${first.url}${PLAYLIST}?token=${TOKEN} -t 1 -c copy -f null -`);

  for (const protocol of ['webrtc', 'http']) {
    const attributes = { src: `${first.url}/${STREAM}`, token: TOKEN, protocol };
    const page = await openSite({ browser, players, node: first }, `sent-on-${protocol}`, attributes);
    await eventOf(page, 'state', { state: 'playing' });
    assert.equal(await page.evaluate(() => window.playerOf().player.route.server.url), second.url);
    await page.context().close();
  }
  assert.equal(await mediaBytesOf(first), 0);

  const query = new URLSearchParams({ token: sign({ publish: ['studio'] }), source: 'pattern', autostart: '1' });
  await waitUntilLive(await open(browser, 'sent-on-publisher', `${first.url}/publish/studio?${query}`));
  assert.ok((await second.api('/api/v1/streams/studio')).publisher);

  const cached = await fetch(`${first.url}${PLAYLIST}?token=${TOKEN}`, { headers: { via: '1.1 cache' } });
  assert.deepEqual([cached.status, cached.redirected], [200, false]);
});

test("a relay sends a viewer to the region of the viewer's country, which is stored at the origin", async () => {
  const origin = await startSmallStream('nearest');
  const env = { ...geoSettings(), HEADWATER_CLUSTER__REDIRECT: 'nearest', HEADWATER_CLUSTER__REDIRECT_PROXIED: 'true' };
  const [tokyo, berlin] = await startRelays(origin, ['jp', 'de'], env);
  assert.ok((await send(origin, 'PUT', '/api/v1/settings/regions/de', { name: 'de', countries: ['DE'] })).ok);
  const ask = (node, country) => {
    const headers = { ...forwardedFrom(country), 'x-forwarded-proto': 'http' };
    return fetch(`${node.url}${PLAYLIST}?token=${TOKEN}`, { headers });
  };
  const nodeOf = async (answer) => (await answer).ok && new URL((await answer).url).origin;
  await until('it knows the region', async () => (await nodeOf(ask(tokyo, 'DE'))) === berlin.url);
  assert.equal(await nodeOf(ask(tokyo, 'JP')), tokyo.url);
  assert.equal(await nodeOf(ask(berlin, 'DE')), berlin.url);
});
