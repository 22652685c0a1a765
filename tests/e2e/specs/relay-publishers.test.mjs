// Publishers and sources at relays. All settings are in the origin's file, which the relays do not have.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, afterEach, before, test } from 'node:test';
import { launch, open, waitUntilLive } from '../lib/browser.mjs';
import { publishRtmp, publishSrt } from '../lib/encoders.mjs';
import { BINARY, startNode } from '../lib/node.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const TOKEN = sign({ publish: ['**'] });
const OFFER = { HEADWATER_CLUSTER__ACCEPT_PUBLISHERS: 'true' };
const SMALL = { size: '320x180' };
const folder = scratchFolder();

let hooks;
/** Another server, which is a source and a target. */
let outside;
let origin;
let first;
let second;
const nodes = [];
const encoders = [];

const command = (line) => execFileSync(BINARY, [...line.split(' '), '--api', origin.url], { encoding: 'utf8' });

async function startRelay(name, env) {
  const node = await startNode(name, { args: ['--name', name, '--region', 'au'], join: origin, relay: true, env });
  nodes.push(node);
  return node;
}

before(async () => {
  hooks = await serve(() => ({}));
  outside = await startNode('owners-outside');
  ffmpeg(`-f lavfi -i color=blue:s=320x180 -frames:v 1 ${folder}/soon.png`);
  const rtmp = `rtmp://127.0.0.1:${outside.ports.rtmp}`;
  const env = {
    ...KEYS,
    HEADWATER_AUTH__RULES: '[{streams="**",play="anyone",publish="token"}]',
    HEADWATER_INGEST__RECONNECT_WINDOW: '3s',
    HEADWATER_WEBHOOKS: `[{url="${hooks.url}",events=["stream.started","stream.ended","recording.finished"]}]`,
    HEADWATER_RECORD: `[{streams="full/*",to="${folder}/recordings"}]`,
    HEADWATER_RENDITIONS: '[{streams="full/*",ladder=["90p"],when="always"}]',
    HEADWATER_PUSH: `[{streams="full/*",to="${rtmp}/{stream}"}]`,
    HEADWATER_DRM: '[{streams="paid/*",keys="clearkey"}]',
    HEADWATER_FALLBACK: `[{streams="pause/*",from="${folder}/soon.png",duration="1m"}]`,
  };
  origin = await startNode('owners-origin', { env });
  nodes.push(outside, origin);
  const ofRelays = { ...OFFER, HEADWATER_INGEST__RECONNECT_WINDOW: '3s' };
  first = await startRelay('au-1', ofRelays);
  second = await startRelay('au-2', ofRelays);
});
afterEach(() => Promise.all(encoders.splice(0).map((encoder) => encoder.kill())));
after(async () => {
  for (const node of nodes.reverse()) await node.kill();
  hooks?.stop();
});

function publish(node, stream, query = `?token=${TOKEN}`) {
  const encoder = publishRtmp(`owners-encoder-${encoders.length}`, node, stream + query, SMALL);
  encoders.push(encoder);
  return encoder;
}

const ownerOf = async (stream) => {
  const tree = await origin.api(`/api/v1/cluster/tree/${stream}`);
  return tree.nodes.find(({ id }) => id === tree.owner).name;
};
const untilOwnedBy = (node, stream) =>
  until(`${node.name} owns ${stream}`, async () => (await ownerOf(stream)) === node.name);
const playlistAt = (node, stream, track = 'video') => downloadText(`${node.url}/hls/${stream}/-/${track}/index.m3u8`);
const segmentsIn = (playlist) => playlist.match(/^(?<!#EXT-X-GAP\n#EXTINF.*\n)\d+\.m4s$/gm) ?? [];

async function untilPlaying(node, stream, track = 'video') {
  const known = segmentsIn(await until('there is a playlist', () => playlistAt(node, stream, track))).at(-1);
  return until(`${node.name} lists a new segment of ${stream}`, async () => {
    const newest = segmentsIn(await playlistAt(node, stream, track)).at(-1);
    return newest !== known && newest;
  });
}

async function metricOf(node, name) {
  const metrics = await downloadText(`${node.url}/metrics`);
  const values = [...metrics.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)`, 'gm'))];
  return values.reduce((sum, [, value]) => sum + Number(value), 0);
}

const eventsOf = (stream) =>
  hooks.requests
    .map(({ body }) => JSON.parse(body))
    .filter((event) => event.stream === stream)
    .map(({ event }) => event);

test('a relay takes publishers only with its offer, the right, and their credentials', async () => {
  const refusal = async (node, query) => {
    const encoder = publish(node, 'plain/refused', query);
    await encoder.exited;
    return encoder.log();
  };
  assert.match(await refusal(first), /take no publishers.*headwater cluster trust/);
  const unwilling = await startRelay('au-3');
  for (const name of ['au-1', 'au-2', 'au-3']) command(`cluster trust ${name}`);
  assert.match(command('cluster status'), /trusted relays: au-1 \(2\), au-2 \(3\), au-3 \(4\)/);
  assert.equal((await send(origin, 'PUT', '/api/v1/cluster/nodes/1/trust')).status, 409);
  assert.match(await refusal(unwilling), /take no publishers.*accept_publishers/);
  assert.match(await refusal(first, ''), /send a token/);
  assert.match(await refusal(first, `?token=${sign({ publish: ['other/*'] })}`), /publish/);
  assert.deepEqual((await origin.api('/api/v1/cluster/streams')).streams, []);
});

test('RTMP, SRT and a browser publish at a relay, and its neighbour plays them without the origin', async () => {
  const browser = await launch();
  try {
    publish(first, 'plain/rtmp');
    encoders.push(publishSrt('owners-srt', first, `plain/srt:${TOKEN}`, SMALL));
    const query = new URLSearchParams({ token: TOKEN, source: 'pattern', autostart: '1', width: 320, height: 180 });
    await waitUntilLive(await open(browser, 'owners-publisher', `${first.url}/publish/plain/whip?${query}`));
    for (const stream of ['plain/rtmp', 'plain/srt', 'plain/whip']) {
      await untilOwnedBy(first, stream);
      await untilPlaying(second, stream);
    }
  } finally {
    await browser.close();
  }
  assert.equal(await metricOf(origin, 'headwater_relay_received_bytes_total'), 0);
  const { streams, unreachable } = await origin.api('/api/v1/cluster/streams');
  assert.deepEqual([streams.length, unreachable], [3, []]);

  const event = await send(origin, 'POST', `/api/v1/streams/plain/rtmp/-/events?token=${TOKEN}`, {
    track: 'score',
    data: 'two to one',
  });
  assert.equal(event.status, 202);
  assert.ok((await send(origin, 'PUT', '/api/v1/rooms/plain/rtmp/-/lots/1')).ok);
  const room = new WebSocket(`${second.url.replace('http', 'ws')}/rooms/plain/rtmp`);
  const kinds = [];
  room.onmessage = ({ data }) => kinds.push(JSON.parse(data).kind);
  await until('an origin hosts the room', () => kinds.includes('lot'));
  room.close();
});

test('its stream is transcoded, restreamed and recorded, and goes on at the neighbour when the relay dies', async () => {
  const stream = 'full/show';
  publish(first, stream);
  await outside.live(stream);
  await until('it has a rendition', async () =>
    (await downloadText(`${second.url}/hls/${stream}/index.m3u8`)).includes('x90,'),
  );
  const before = await untilPlaying(second, stream);
  const segment = (node) => download(`${node.url}/hls/${stream}/-/video/${before}`);
  assert.deepEqual(await segment(second), await segment(first));

  await first.program.kill();
  const encoder = publish(second, stream);
  await untilOwnedBy(second, stream);
  await untilPlaying(second, stream);
  await untilPlaying(second, stream);
  await until('the restream goes on', async () => (await outside.api(`/api/v1/streams/${stream}`)).publisher);
  await first.restart();
  await encoder.stop();

  await until('the recording is finished', () => eventsOf(stream).includes('recording.finished'), 30_000);
  assert.deepEqual(eventsOf(stream).sort(), ['recording.finished', 'stream.ended', 'stream.started']);
  const { recordings } = await origin.api(`/api/v1/recordings?stream=${stream}`);
  assert.equal(recordings.length, 1);
  ffmpeg(`-i ${origin.url}${recordings[0].download} -f null -`);
});

test('a protected stream is encrypted alike at the relay and at the origin', async () => {
  publish(first, 'paid/film');
  await untilOwnedBy(first, 'paid/film');
  await untilPlaying(origin, 'paid/film');
  const name = await untilPlaying(origin, 'paid/film');
  assert.match(await playlistAt(first, 'paid/film'), /#EXT-X-KEY/);
  const segment = (node) => download(`${node.url}/hls/paid/film/-/video/${name}`);
  assert.deepEqual(await segment(first), await segment(origin));
});

test('a backup encoder at the neighbour takes over', async () => {
  const main = publish(first, 'plain/pair', `?token=${TOKEN}&role=main`);
  await untilOwnedBy(first, 'plain/pair');
  publish(second, 'plain/pair', `?token=${TOKEN}&role=backup`);
  await until('it stands by', async () => {
    const { redundancy } = await first.api('/api/v1/streams/plain/pair');
    return redundancy.publishers.length === 2;
  });
  await untilPlaying(second, 'plain/pair');
  await main.kill();
  await untilOwnedBy(second, 'plain/pair');
  await untilPlaying(first, 'plain/pair');
});

test("an origin shows the fallback while a relay's publisher is away", async () => {
  const encoder = publish(first, 'pause/show');
  await untilPlaying(second, 'pause/show');
  await untilPlaying(second, 'pause/show');
  await encoder.kill();
  await until('the origin has it', async () => (await origin.api('/api/v1/cluster/tree/pause/show')).owner === 1);
  await untilPlaying(second, 'pause/show');
  publish(first, 'pause/show');
  await untilOwnedBy(first, 'pause/show');
  await untilPlaying(second, 'pause/show');
});

test('a source with a region is pulled by a relay there, then by the other, and at last by the origin', async () => {
  publish(outside, 'yard/camera', '');
  await outside.live('yard/camera');
  const source = {
    stream: 'cam/yard',
    from: `srt://127.0.0.1:${outside.ports.srt}?streamid=read:yard/camera`,
    region: 'au',
  };
  assert.ok((await send(origin, 'PUT', '/api/v1/settings/pull/yard', source)).ok);
  const puller = await until('a relay pulls it', async () => {
    const name = await ownerOf('cam/yard');
    return [first, second].find((node) => node.name === name);
  });
  const other = puller === first ? second : first;
  await untilPlaying(other, 'cam/yard');
  await puller.program.kill();
  await untilOwnedBy(other, 'cam/yard');
  await untilPlaying(other, 'cam/yard');
  command(`cluster drain ${other.name}`);
  await until('the origin pulls it', async () => (await origin.api('/api/v1/cluster/tree/cam/yard')).owner === 1);
});
