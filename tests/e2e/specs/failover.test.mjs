// The player moves to another node when its own dies: by HTTP with its buffer, WHEP showing the last frame meanwhile.
// The first node is killed, which closes its connections; the second is suspended, which leaves them open and silent.
// Each new node has had no viewer of the stream, so it subscribes only then.
// `tests/run long goals` enforces the documented freeze times.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, read, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { publishWhip } from '../lib/encoders.mjs';
import { BINARY, startCluster, startNode } from '../lib/node.mjs';
import { openSite } from '../lib/library.mjs';
import { STRICT } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { OUT, report, until } from '../lib/wait.mjs';

const STREAM = 'show/must-go-on';
/** Longest allowed video freeze and audio dropout, in milliseconds. */
const BOUNDS = {
  killed: { hls: 1000, hlsAudio: 1000, whep: 1000 },
  stopped: { hls: 1500, hlsAudio: 1500, whep: 1500 },
};
/** The same for WHEP with `[webrtc] standby`. */
const STANDBY_BOUND_MS = 600;
/** Mean brightness (0 to 255) below which a frame counts as black; the test pattern is far brighter. */
const BLACK_BELOW = 30;

let browser;
let nodes = [];
let encoder;

before(async () => {
  browser = await launch();
  nodes = await startCluster('failover', 3);
});
after(async () => {
  await browser?.close();
  if (encoder?.alive) await encoder.kill();
  for (const node of nodes) await node.kill();
});

/** Runs in the page: samples the video and audio of both players at every display refresh. */
function watch() {
  const [whep, hls] = ['whep', 'hls'].map((which) => window.playerOf(which).video);
  const seen = { hls: 0, whep: 0, hlsAudio: 0, darkest: 255, held: 0, back: 0 };
  const last = { hls: performance.now(), whep: performance.now(), hlsAudio: performance.now() };
  const mark = (name) => {
    const now = performance.now();
    seen[name] = Math.max(seen[name], now - last[name]);
    last[name] = now;
  };
  for (const [name, video] of [
    ['hls', hls],
    ['whep', whep],
  ]) {
    const each = () => {
      mark(name);
      video.requestVideoFrameCallback(each);
    };
    video.requestVideoFrameCallback(each);
  }
  let time = hls.currentTime;
  hls.muted = false;
  const audio = new AudioContext();
  const analyser = new AnalyserNode(audio, { fftSize: 1024 });
  audio.createMediaStreamSource(new MediaStream(hls.captureStream().getAudioTracks())).connect(analyser);
  const samples = new Float32Array(analyser.fftSize);
  const small = new OffscreenCanvas(16, 9).getContext('2d', { willReadFrequently: true });
  const look = () => {
    small.fillStyle = '#000';
    small.fillRect(0, 0, 16, 9);
    if (whep.readyState >= 2) small.drawImage(whep, 0, 0, 16, 9);
    const held = whep.parentNode.querySelector('.held');
    if (held) {
      small.drawImage(held, 0, 0, 16, 9);
      seen.held += 1;
    }
    const { data } = small.getImageData(0, 0, 16, 9);
    let sum = 0;
    for (let i = 0; i < data.length; i += 4) sum += (data[i] + data[i + 1] + data[i + 2]) / 3;
    const brightness = sum / (data.length / 4);
    if (brightness < seen.darkest) {
      seen.darkest = brightness;
      seen.then = { held: Boolean(held), readyState: whep.readyState, state: window.playerOf('whep').player.state };
    }
    analyser.getFloatTimeDomainData(samples);
    if (samples.some((sample) => Math.abs(sample) > 0.01)) mark('hlsAudio');
    if (hls.currentTime < time) seen.back += 1;
    time = hls.currentTime;
    requestAnimationFrame(look);
  };
  requestAnimationFrame(look);
  window.watched = {
    seen,
    /** Resets the counters. */
    begin() {
      Object.assign(seen, { hls: 0, whep: 0, hlsAudio: 0, darkest: 255, held: 0, back: 0 });
      const now = performance.now();
      Object.assign(last, { hls: now, whep: now, hlsAudio: now });
    },
  };
}

/** The address of the node that a player plays from. */
const nodeOf = (page, which) => page.evaluate((name) => window.playerOf(name).player.route.server.url, which);

/** Applies `act` to the players' node, and checks that both continue from the node `next`. */
async function survives(page, how, act, next) {
  await page.screenshot({ path: path.join(OUT, `failover-${how}-1-before.png`) });
  await page.evaluate(() => window.watched.begin());
  const before = await read(page, 'hls');
  act();
  await until('the last frame stays visible', () => page.evaluate(() => window.watched.seen.held > 0));
  await page.screenshot({ path: path.join(OUT, `failover-${how}-2-during.png`) });
  for (const which of ['hls', 'whep']) {
    await until(`${which} has moved`, async () => (await nodeOf(page, which)) === next.url);
    if (which === 'hls') await page.locator('#figures > *').last().getByText('does not answer').waitFor();
    await waitForFrames(page, which, { frames: 60 });
  }
  const seen = await page.evaluate(() => window.watched.seen);
  await page.screenshot({ path: path.join(OUT, `failover-${how}-3-after.png`) });
  report(`failover-${how}`, seen);
  assert.equal(seen.back, 0, 'HTTP never jumped back');
  const after = await read(page, 'hls');
  assert.ok(after.time > before.time + 1, 'HTTP kept playing');
  assert.equal(after.reconnects, before.reconnects);
  for (const [name, bound] of Object.entries(STRICT ? BOUNDS[how] : {})) {
    assert.ok(seen[name] <= bound, `${name} froze for ${Math.round(seen[name])} ms, limit ${bound}`);
  }
  assert.ok(seen.held > 0 && seen.darkest > BLACK_BELOW, `WHEP went dark: ${seen.darkest}`);
}

test('a player continues from the next node when its own dies', async () => {
  const [first, owner, third] = nodes;
  encoder = publishWhip('failover-encoder', owner, STREAM);
  await owner.live(STREAM);
  const servers = [first, third, owner].map(({ url }) => url).join(',');
  const query = new URLSearchParams({ servers, compare: '1' });
  const page = await open(browser, 'failover-play', `${first.url}/play/${STREAM}?${query}`);
  await Promise.all(['whep', 'hls'].map((which) => waitForFrames(page, which, { frames: 60 })));
  for (const which of ['whep', 'hls'])
    assert.equal(await nodeOf(page, which), first.url, `${which} left a healthy node`);
  await page.evaluate(watch);
  await until('LL-HLS outputs audio', () => page.evaluate(() => window.watched.seen.hlsAudio > 0));
  await survives(page, 'killed', () => first.program.child.kill('SIGKILL'), third);
  await survives(page, 'stopped', () => third.program.child.kill('SIGSTOP'), owner);
  assert.deepEqual(page.failures, []);
});

/** Replaces the nodes by an origin and two relays, and plays from the first of them, which are listed relays first. */
async function playWithStandby(t, name) {
  if (encoder?.alive) await encoder.kill();
  for (const node of nodes) await node.kill();
  const env = { HEADWATER_WEBRTC__STANDBY: 'true' };
  const owner = await startNode(`${name}-origin`, { env });
  nodes = [owner];
  for (const relay of [`${name}-1`, `${name}-2`]) {
    nodes.unshift(await startNode(relay, { env, args: ['--name', relay], join: owner, relay: true }));
  }
  encoder = publishWhip(`${name}-encoder`, owner, STREAM);
  await owner.live(STREAM);
  const players = await servePlayers();
  t.after(players.stop);
  const attributes = { src: `${nodes[0].url}/${STREAM}`, servers: nodes.map(({ url }) => url), protocol: 'webrtc' };
  const page = await openSite({ browser, players, node: owner }, name, attributes);
  t.after(() => page.context().close());
  await waitForFrames(page, 'whep', { frames: 60 });
  return page;
}

const viewersAt = async (node) => (await node.api('/api/v1/sessions')).sessions.filter(({ role }) => role === 'viewer');
const standbyAt = (node) =>
  until('a standby has connected', async () => (await viewersAt(node)).find(({ bytes_out: bytes }) => bytes > 1000));

/** The node's metric of WHEP sessions with a role. */
async function sessionsAt(node, role) {
  const metrics = await (await fetch(`${node.url}/metrics`)).text();
  return Number(metrics.split(`headwater_sessions{role="${role}",protocol="whep"} `)[1].split('\n')[0]);
}

/** Waits until WHEP plays from `node`, and returns the session that has its frames. */
async function sessionPlayedAt(page, node) {
  await until('the player has moved', async () => (await nodeOf(page, 'whep')) === node.url);
  await waitForFrames(page, 'whep', { frames: 60 });
  await waitForAudio(page, 'whep');
  return until('a session has frames', async () => (await viewersAt(node)).find(({ frames_out: sent }) => sent > 0));
}

test('with a standby session, WHEP continues without a handshake', async (t) => {
  const page = await playWithStandby(t, 'standby');
  const [first, second, owner] = nodes;
  const freezes = {};
  for (const [signal, node, next] of [
    ['SIGKILL', first, second],
    ['SIGSTOP', second, owner],
  ]) {
    const standby = await standbyAt(next);
    await waitForFrames(page, 'whep', { frames: 45 });
    assert.equal((await viewersAt(next))[0].frames_out, 0);
    assert.equal((await next.api(`/api/v1/streams/${STREAM}`)).viewers, 0);
    assert.deepEqual(
      [standby.standby, await sessionsAt(next, 'standby'), await sessionsAt(next, 'viewer')],
      [true, 1, 0],
    );
    const since = Date.now();
    node.program.child.kill(signal);
    assert.equal((await sessionPlayedAt(page, next)).id, standby.id, 'it plays the session that stood by');
    assert.deepEqual([await sessionsAt(next, 'standby'), await sessionsAt(next, 'viewer')], [0, 1]);
    const shown = await page.evaluate(() => window.seen.frames.map(([at]) => at));
    freezes[signal] = Math.max(...shown.map((at, i) => (at > since ? at - shown[i - 1] : 0)));
  }
  report('failover-standby', freezes);
  if (STRICT) assert.ok(Math.max(...Object.values(freezes)) < STANDBY_BOUND_MS);
  assert.deepEqual(page.failures, []);
});

test('a node refuses a wrong request to resume; while it drains it ends its standby sessions, and takes no new ones', async (t) => {
  await playWithStandby(t, 'drained');
  const [, second, owner] = nodes;
  const standby = await standbyAt(second);
  const statusOf = async (id, method) =>
    (await fetch(`${second.url}/whep/${STREAM}/-/${id}/resume`, { method })).status;
  assert.equal(await statusOf(standby.id, 'GET'), 405);
  assert.equal(await statusOf('0'.repeat(standby.id.length), 'POST'), 404);

  execFileSync(BINARY, ['cluster', 'drain', second.name, '--api', owner.url]);
  await until('the standby is ended', async () => (await viewersAt(second)).length === 0);
  const offer = { method: 'POST', headers: { 'content-type': 'application/sdp' }, body: 'v=0\r\n' };
  assert.equal((await fetch(`${second.url}/whep/${STREAM}?standby=1`, offer)).status, 503);
  await standbyAt(owner);
});
