// An owner with a fifth of a core has its ladder transcoded by other nodes, which die and drain.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { BINARY, startNode } from '../lib/node.mjs';
import { heldTo } from '../lib/quota.mjs';
import { download, downloadText, ffmpeg, scratchFolder } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'live/cam';
const RENDITIONS = ['video-360p', 'video-270p'];
const SECRET = 'a secret that relays have';
const OFFER = { HEADWATER_TRANSCODE__FOR_OTHERS: 'true' };
const folder = scratchFolder();

let quota;
let owner;
let encoder;
const relays = {};

const command = (line) => execFileSync(BINARY, [...line.split(' '), '--api', owner.url], { encoding: 'utf8' });

async function startRelay(name, region = 'default') {
  relays[name] = await startNode(name, {
    args: ['--name', name, '--region', region],
    env: {
      ...OFFER,
      HEADWATER_CLUSTER__ROLE: 'relay',
      HEADWATER_CLUSTER__JOIN_URL: owner.url,
      HEADWATER_CLUSTER__RELAY_SECRET: SECRET,
    },
  });
}

before(async () => {
  quota = heldTo(0.2, folder);
  const env = {
    HEADWATER_RENDITIONS: '[{streams="**",ladder=["360p","270p"],when="always"}]',
    HEADWATER_CLUSTER__RELAY_SECRET: SECRET,
    HEADWATER_CLUSTER__TRUST_RELAYS: 'true',
  };
  owner = await startNode('helped-owner', { env, binary: quota.binary });
  relays.stranger = await startNode('helper-stranger', { env: OFFER, join: owner, relay: true });
  await startRelay('helper-far', 'far');
  await startRelay('helper-1');
  await until('the helper has told its load', async () => {
    const { nodes } = await owner.api('/api/v1/cluster/load');
    return nodes.length === 4;
  });
  encoder = publishRtmp('helped-encoder', owner, STREAM, { size: '1280x720' });
});
after(async () => {
  await encoder?.kill();
  for (const node of [...Object.values(relays), owner]) await node?.kill();
  quota?.remove();
});

async function metricOf(node, name) {
  const metrics = await downloadText(`${node.url}/metrics`);
  return Number(new RegExp(`^${name} (\\S+)`, 'm').exec(metrics)?.[1] ?? 0);
}

const untilTranscoding = (node) =>
  until(`${node.name} has the ladder`, async () => (await metricOf(node, 'headwater_renditions')) === 2);
const folderAt = (node, track) => `${node.url}/hls/${STREAM}/-/${track}`;
const playlistAt = (node, track) => downloadText(`${folderAt(node, track)}/index.m3u8`);
const segmentsIn = (playlist) => playlist.match(/^\d+\.m4s$/gm) ?? [];

/** A number that rises with each part of a track, and is the same for a rendition's part as for the source's. */
async function newestPart(track) {
  const parts = [...(await playlistAt(owner, track)).matchAll(/^#EXT-X-PART:.*URI="(\d+)\D+(\d+)\D[^"]*"/gm)];
  const [, segment, index] = parts.at(-1);
  return Number(segment) * 1000 + Number(index);
}

/** Waits until the renditions have a part that the source lacks now. Returns how long that took. */
async function untilCaughtUp() {
  const began = performance.now();
  const known = await newestPart('video');
  for (const track of RENDITIONS) await until(`${track} goes on`, async () => (await newestPart(track)) > known);
  return Math.round(performance.now() - began);
}

/** Each rendition has no gap, the same bytes at both nodes, and all frames of the source for a decoder. */
async function assertWhole(other) {
  for (const track of RENDITIONS) {
    const known = segmentsIn(await playlistAt(owner, track)).at(-1);
    const playlist = await until(`${other.name} lists a new segment`, async () => {
      const listed = await playlistAt(other, track);
      return parseInt(segmentsIn(listed).at(-1)) > parseInt(known ?? 0) && listed;
    });
    const all = await playlistAt(owner, track);
    assert.doesNotMatch(all, /#EXT-X-GAP|#EXT-X-DISCONTINUITY\n/);
    const newest = segmentsIn(playlist).at(-1);
    const [here, there] = [owner, other].map((node) => download(`${folderAt(node, track)}/${newest}`));
    assert.deepEqual(await here, await there);
    const segments = segmentsIn(all).slice(-5);
    assert.equal(await countFrames(track, segments), await countFrames('video', segments));
  }
}

async function countFrames(track, segments) {
  const [, init] = /#EXT-X-MAP:URI="([^"]+)"/.exec(await playlistAt(owner, track));
  const files = await Promise.all([init, ...segments].map((name) => download(`${folderAt(owner, track)}/${name}`)));
  fs.writeFileSync(`${folder}/all.mp4`, Buffer.concat(files));
  ffmpeg(`-y -xerror -err_detect explode -i ${folder}/all.mp4 -fps_mode passthrough -f framecrc ${folder}/frames`);
  return fs.readFileSync(`${folder}/frames`, 'utf8').match(/^0,/gm).length;
}

test('a trusted node of the region transcodes the ladder, which has the same bytes at every node', async () => {
  await untilTranscoding(relays['helper-1']);
  await assertWhole(relays.stranger);
  for (const node of [owner, relays.stranger, relays['helper-far']]) {
    assert.equal(await metricOf(node, 'headwater_renditions'), 0, node.name);
  }
  assert.equal(await metricOf(owner, 'headwater_renditions_elsewhere'), 2);
});

test('the ladder moves without a gap when its helper is killed, and when the next one drains', async () => {
  const untilReported = (count) =>
    until('a helper is known', async () => (await owner.api('/api/v1/cluster/load')).nodes.length >= count);
  await startRelay('helper-2');
  await untilReported(5);
  await untilCaughtUp();
  await relays['helper-1'].kill();
  const afterKillMs = await untilCaughtUp();
  await untilTranscoding(relays['helper-2']);
  await startRelay('helper-3');
  await assertWhole(relays.stranger);

  command('cluster drain helper-2');
  await untilTranscoding(relays['helper-3']);
  await assertWhole(relays.stranger);
  report('helpers', { afterKillMs });
});

test('what no node has the cores for is unmet demand, until a new helper joins', async () => {
  const unmet = () => metricOf(owner, 'headwater_unmet_transcoding_cores');
  assert.equal(await unmet(), 0);
  command('cluster trust --end helper-3');
  await until('the owner gives up', async () => (await unmet()) > 0, 60_000);
  await startRelay('helper-4');
  await until('the demand is met', async () => (await unmet()) === 0);
  await until('the new helper works', async () => (await metricOf(relays['helper-4'], 'headwater_renditions')) > 0);
});
