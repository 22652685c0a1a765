// Events on their ways in and out: protocols, sources, targets, relays, a backup and a failover.
import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { post, publishCamera, segmentWith } from '../lib/match.mjs';
import { ROOT, startCluster, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { addMetadata } from '../lib/splice.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'match/main';
const CAPTIONS = { HEADWATER_CAPTIONS: '[{streams="**",languages=["en","de"]}]' };
const ID3 = Buffer.from('ID3\x04\0\0\0\0\0\x10TIT2\0\0\0\x06\0\0\x03Derby', 'latin1');
const KLV = Buffer.concat([Buffer.from('060e2b34020b01010e01030101000000070305', 'hex'), Buffer.from('Drone')]);
const folder = scratchFolder();
const running = [];
const keep = (one) => running[running.push(one) - 1];
let origins, relay, other, camera;

before(async () => {
  other = keep(await startNode('data-target', { env: CAPTIONS }));
  const targets = [
    `rtmp://127.0.0.1:${other.ports.rtmp}/pushed/rtmp`,
    `srt://127.0.0.1:${other.ports.srt}?streamid=publish:pushed/srt`,
    `whip://127.0.0.1:${other.ports.http}/whip/pushed/whip`,
  ];
  const env = { ...CAPTIONS, HEADWATER_PUSH: `[${targets.map((to) => `{streams="${STREAM}",to="${to}"}`)}]` };
  origins = (await startCluster('data', 3, { env })).map(keep);
  relay = keep(await startNode('data-relay', { join: origins[0], relay: true }));
  camera = keep(publishCamera(origins[0], STREAM));
  await segmentWith(relay, STREAM, []);
  await post(relay, STREAM, 'events', { track: 'score', data: 'two-one', state: true });
});
after(() => Promise.all(running.map((one) => one.kill())));

test('every node has the same bytes, of the video and of its captions', async () => {
  const example = [`${ROOT}/examples/captions/captions.mjs`, `${relay.url}/${STREAM}`];
  assert.equal(spawnSync('node', [...example, 'de'], { input: '\ufeffTor <b> für Rot\r\n\r\n' }).status, 0);
  assert.match(String(spawnSync('node', [...example, 'fr'], { input: 'But' }).stderr), /not shown.*"en", "de"/);
  for (const [track, text] of [
    ['video', 'two-one'],
    ['video~de', '\nTor &lt;b&gt; für Rot\n'],
  ]) {
    const route = await segmentWith(relay, STREAM, [text], { track });
    for (const file of [route, route.replace(/\.\w+$/, '.0$&')])
      assert.deepEqual(await download(relay.url + file), await download(origins[0].url + file), file);
  }
});

test('a relay passes on why the stream’s owner refuses an event', async () => {
  const event = { track: 'a', data: 1, at: Date.now() + 7_200_000 };
  const response = await send(relay, 'POST', `/api/v1/streams/${STREAM}/-/events`, event);
  assert.equal(response.status, 400);
  assert.match((await response.json()).detail, /30 minutes/);
});

test('targets and sources pass events and captions on', async (t) => {
  const [{ url, ports }] = origins;
  const sources = {
    srt: `srt://127.0.0.1:${ports.srt}?streamid=read:${STREAM}`,
    hls: `${url}/hls/${STREAM}/index.m3u8`,
    whep: `${url}/whep/${STREAM}`,
  };
  const pulls = Object.entries(sources).map(([name, from]) => `{stream="pulled/${name}",from="${from}"}`);
  const puller = await startNode('data-puller', { env: { ...CAPTIONS, HEADWATER_PULL: `[${pulls}]` } });
  t.after(() => puller.kill());
  const copies = [
    ...Object.keys(sources).map((name) => [puller, `pulled/${name}`]),
    ...['rtmp', 'srt', 'whip'].map((name) => [other, `pushed/${name}`]),
  ];
  const everywhere = (texts) => Promise.all(copies.map(([node, stream]) => segmentWith(node, stream, texts)));
  await everywhere(['GA94']);
  await post(origins[1], STREAM, 'events', { track: 'odds', data: 'five-to-one' });
  await post(origins[1], STREAM, 'captions', { language: 'de', text: 'Ecke' });
  await everywhere(['odds\0"five-to-one"']);
  await segmentWith(other, 'pushed/rtmp', ['Ecke'], { track: 'video~de' });
});

test('ID3 and KLV of an encoder reach HLS, and ffprobe finds them in the SRT output', async (t) => {
  const file = `${folder}/drone.ts`;
  ffmpeg(`-f lavfi -i color=s=64x36:r=25:d=60 -c:v libx264 -preset ultrafast -g 25 ${file}`);
  fs.writeFileSync(file, addMetadata(fs.readFileSync(file), { id3: ID3, klv: KLV }));
  const srt = ({ ports }, mode) => `srt://127.0.0.1:${ports.srt}?streamid=${mode}:drone`;
  // The file's own bytes, since ffmpeg's demuxer and muxer do not keep ID3 whole.
  const encoder = new Program(
    'data-drone',
    'ffmpeg',
    `-v warning -probesize 32 -f data -raw_packet_size 188 -i - -map 0 -c copy -f data ${srt(origins[1], 'publish')}`.split(
      ' ',
    ),
    {},
    'pipe',
  );
  const bytes = fs.readFileSync(file);
  const began = Date.now();
  const { stdin } = encoder.child;
  const timer = setInterval(
    () =>
      stdin.write(
        bytes.subarray(stdin.bytesWritten, 188 * Math.floor((bytes.length / 188) * ((Date.now() - began) / 60_000))),
      ),
    40,
  );
  t.after(() => Promise.all([clearInterval(timer), encoder.kill()]));
  await segmentWith(relay, 'drone', [ID3, KLV, 'urn:misb:KLV:bin:1910.1']);
  const args = `-v error -analyzeduration 1M -read_intervals %+2 -select_streams d -show_streams -show_packets -show_data -of json ${srt(relay, 'read')}`;
  const { streams, packets } = JSON.parse(
    (await promisify(execFile)('ffprobe', args.split(' '), { timeout: 40_000 })).stdout,
  );
  assert.deepEqual(streams.map((one) => one.codec_name).sort(), ['klv', 'timed_id3']);
  for (const text of ['Derby', 'Drone'])
    assert.ok(
      packets.some(({ data }) => data.replace(/\n.{51}/g, '').includes(text)),
      text,
    );
});

test('a replay needs a token but takes no session, and an offset dates its angle', async (t) => {
  const HEADWATER_ANGLES = '[{streams=["paid/a","paid/b"],offsets=["0s","9s"],encoder_clock=false}]';
  const node = await startNode('data-paid', { env: { ...KEYS, HEADWATER_ANGLES } });
  const publisher = sign({ publish: ['paid/*'] });
  const viewer = sign({ sub: 'ann', play: ['paid/*'], max_sessions: 1 });
  const cameras = ['a', 'b'].map((name) => publishCamera(node, `paid/${name}?token=${publisher}`));
  t.after(() => Promise.all([node, ...cameras].map((one) => one.kill())));
  const videoOf = (name, entry) =>
    until(`${name} has video`, async () => {
      const base = `${node.url}/hls/paid/${name}/`;
      return base + /^-.*video.*/m.exec(await downloadText(`${base}${entry}.m3u8?token=${viewer}`))[0];
    });
  const playlists = [await videoOf('a', 'index'), await videoOf('b', 'replay'), await videoOf('a', 'replay')];
  const [a, b] = (await Promise.all(playlists.map(downloadText))).map((text) =>
    Date.parse(/DATE-TIME:(.*)/.exec(text)[1]),
  );
  assert.equal(Math.round((a - b) / 9000), 1);
  assert.equal(playlists[2], playlists[0], 'the replay has the pass of the live session');
  assert.equal((await fetch(`${node.url}/hls/paid/a/replay.m3u8`)).status, 401);
});

test('the state outlasts the loss of its origin, and a switch to the backup', async () => {
  const [lost, second, third] = origins;
  await lost.kill();
  const unconfirmed = send(relay, 'POST', `/api/v1/streams/${STREAM}/-/events`, { track: 'a', data: 1 });
  await camera.kill();
  await until(
    'another origin has the stream',
    async () => {
      // As an encoder does, it connects again while the cluster has no leader.
      if (!camera.alive) camera = keep(publishCamera(second, STREAM));
      return (await second.api(`/api/v1/streams/${STREAM}`)).publisher;
    },
    40_000,
  );
  assert.equal((await unconfirmed).status, 503, 'an event for the dead origin is not confirmed');
  keep(publishCamera(third, `${STREAM}?role=backup`));
  await segmentWith(relay, STREAM, ['two-one'], { isNew: true });
  const hasBackup = (state) => async () =>
    (await third.api(`/api/v1/streams/${STREAM}`)).redundancy.publishers.some(
      (one) => one.role === 'backup' && one.state === state,
    );
  await until('the backup stands by', hasBackup('standing-by'));
  await camera.kill();
  await until('the backup is on air', hasBackup('on-air'));
  await segmentWith(relay, STREAM, ['two-one'], { isNew: true });
});
