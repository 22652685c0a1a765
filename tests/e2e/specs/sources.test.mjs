// Pulls from an RTSP server and from a second node, and pushes to that node.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { loopedClip } from '../lib/clips.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { ROOT, ports, startCluster, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, download } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const fixture = { programs: [], nodes: [] };
const SMALL = { size: '320x180', gop: 30, more: ['-b:v', '300k'] };

before(async () => {
  const port = await ports();
  fixture.camera = `127.0.0.1:${port}/main`;
  fixture.far = await startNode('sources-far');
  fixture.nodes.push(fixture.far);
  // Debian's Python has the bindings.
  fixture.programs.push(
    new Program('sources-camera', '/usr/bin/python3', [`${ROOT}/tests/e2e/lib/camera.py`, String(port)]),
  );
});
after(() => Promise.all([...fixture.programs, ...fixture.nodes].map((it) => it.kill())));

/** Checks that a second of video and audio can be decoded. */
async function assertPlays(node, stream) {
  const url = `${node.url}/hls/${stream}/index.m3u8`;
  await until(`${stream} has a playlist`, () => download(url), 40_000);
  assert.ok(new Set(checksums(`-i ${url} -frames:v 30`, { map: '0:v:0' })).size > 25, `${stream} has moving video`);
  assert.equal(checksums(`-i ${url} -frames:a 30`, { map: '0:a:0' }).length, 30, `${stream} has audio`);
}

const sourceOf = async (node, stream) => (await node.api('/api/v1/sources')).sources.find((it) => it.stream === stream);

test('streams are pulled and pushed by every protocol, and failures name their cause without a secret', async (t) => {
  const { far, camera } = fixture;
  const srt = `srt://127.0.0.1:${far.ports.srt}?streamid=`;
  const rtmp = `rtmp://127.0.0.1:${far.ports.rtmp}`;
  const unused = await ports();
  const served = `rtmp://127.0.0.1:${await ports()}/live/show`;
  const pulls = {
    rtsp: `rtsp://admin:s3%23cret@${camera}`,
    g711: `rtsp://admin:s3#cret@${camera.replace('main', 'g711')}`,
    h265: `rtsp://admin:s3#cret@${camera.replace('main', 'h265')}`,
    srt: `${srt}read:live/show`,
    rtmp: served,
    hls: `${far.url}/hls/live/show/index.m3u8`,
    whep: `${far.url}/whep/live/show`,
    password: `rtsp://admin:wrong-secret@${camera}`,
    away: `rtmp://127.0.0.1:${unused}/app/wrong-secret`,
  };
  const pushes = [`${srt}publish:srt/{stream}`, `${rtmp}/rtmp/{stream}`, `${far.url}/whip/whip/{stream}`, pulls.away];
  const show = publishRtmp('sources-show', far, 'live/show', SMALL);
  const listening = ['-f', 'flv', '-listen', '1', served];
  const server = new Program('sources-rtmp', 'ffmpeg', ['-nostdin', '-v', 'error', ...loopedClip(SMALL), ...listening]);
  const node = await startNode('sources', {
    env: {
      PATH: '',
      HEADWATER_LIMITS__AWAKE_SOURCES: '0',
      HEADWATER_PULL: `[${Object.entries(pulls).map(([name, from]) => `{stream="${name}",from="${from}"}`)}]`,
      HEADWATER_PUSH: `[${pushes.map((to) => `{streams="rtsp",to="${to}"}`)}]`,
    },
  });
  t.after(() => Promise.all([show, server, node].map((it) => it.kill())));
  for (const stream of ['rtsp', 'g711', 'h265', 'srt', 'rtmp', 'whep', 'hls']) await assertPlays(node, stream);
  for (const protocol of ['srt', 'rtmp', 'whip']) await assertPlays(far, `${protocol}/rtsp`);

  assert.match((await sourceOf(node, 'password')).problem, /refuses the user or the password/);
  assert.match((await sourceOf(node, 'away')).problem, /Connection refused/);
  const told = JSON.stringify(await node.api('/api/v1/sources')) + fs.readFileSync(node.program.logPath, 'utf8');
  assert.doesNotMatch(told, /wrong-secret|s3(#|%23)cret/);
});

test('a camera is pulled while a relay has viewers, and by another origin when the first dies', async () => {
  const env = {
    HEADWATER_PULL: `[{stream="cam/gate",from="rtsp://admin:s3%23cret@${fixture.camera}",when="watched"}]`,
  };
  const origins = await startCluster('camera', 3, { env });
  const relay = await startNode('camera-relay', { join: origins[0], relay: true });
  fixture.nodes.push(...origins, relay);
  const pulling = async () => {
    const states = await Promise.all(
      origins.map(async (node) => node.program.alive && (await sourceOf(node, 'cam/gate')).state),
    );
    return origins.filter((_, at) => states[at] === 'connected');
  };
  assert.deepEqual(await pulling(), []);
  await assertPlays(relay, 'cam/gate');
  const viewer = new Program('camera-viewer', 'ffmpeg', [
    '-nostdin',
    '-loglevel',
    'error',
    '-i',
    `srt://127.0.0.1:${relay.ports.srt}?streamid=read:cam/gate`,
    '-c',
    'copy',
    '-f',
    'null',
    '-',
  ]);
  fixture.programs.push(viewer);
  const [first, ...others] = await pulling();
  assert.deepEqual(others, []);
  await first.kill();
  await until('another origin pulls', async () => (await pulling()).length === 1);
  await assertPlays(relay, 'cam/gate');
  await viewer.stop();
  await until('the source is closed', async () => (await pulling()).length === 0, 45_000);
});
