// Runs the demo from the images and from the Debian package, all made around the built program.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { BINARY, ROOT } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { TARGET } from '../e2e/lib/tools.mjs';
import { report, until } from '../e2e/lib/wait.mjs';
import { RECORD_CONFIG, waitForRecording } from './recording.mjs';

/** Filled by `build-images`. */
const IMAGES = path.join(TARGET, 'tools/deploy/images');
const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-packages-'));
fs.chmodSync(folder, 0o755);
after(() => fs.rmSync(folder, { recursive: true }));
const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, encoding: 'utf8', stdio: 'pipe' }).trim();
const servesDemo = () =>
  until('the demo is served', async () => (await fetch('http://127.0.0.1:8080/hls/demo/index.m3u8')).ok);

/** Returns an image's files, and a function that starts the demo from it with a read-only root and these `mounts`. */
function unpack(t, image) {
  const buildah = (...args) =>
    run('buildah', '--storage-driver=vfs', `--root=${IMAGES}/storage`, `--runroot=${IMAGES}/run`, ...args);
  const { config } = JSON.parse(buildah('inspect', '--type=image', image)).OCIv1;
  const copy = buildah('from', '--pull-never', image);
  const root = buildah('mount', copy);
  report(`image-${image}`, { megabytes: Number.parseInt(run('du', '-sm', root), 10) });
  const bundle = fs.mkdtempSync(`${folder}/bundle-`);
  run('runc', 'spec', '--bundle', bundle);
  const spec = JSON.parse(fs.readFileSync(`${bundle}/config.json`, 'utf8'));
  const [uid, gid] = config.User.split(':').map(Number);
  assert.ok(uid > 0 && fs.statSync(`${root}/data`).uid === uid);
  fs.writeFileSync(`${root}/headwater.toml`, RECORD_CONFIG);
  Object.assign(spec.process, {
    terminal: false,
    user: { uid, gid },
    env: [...config.Env, 'HEADWATER_DEMO__SPORTS=false'],
    cwd: config.WorkingDir ?? '/',
    args: [...config.Entrypoint, 'demo', '-c', '/headwater.toml'],
    capabilities: {},
  });
  spec.root = { path: root, readonly: true };
  spec.linux.namespaces = spec.linux.namespaces.filter(({ type }) => type !== 'network');
  let container;
  t.after(async () => {
    await container?.stop();
    buildah('rm', copy);
  });
  const start = (name, ...mounts) => {
    fs.writeFileSync(`${bundle}/config.json`, JSON.stringify({ ...spec, mounts: [...spec.mounts, ...mounts] }));
    container = new Program(name, 'runc', [`--root=${folder}/runc`, 'run', '--bundle', bundle, name]);
    return container;
  };
  return { root, start };
}

const volumeOf = (root) => ({ destination: '/data', type: 'bind', source: `${root}/data`, options: ['bind', 'rw'] });

for (const image of ['headwater', 'headwater-ffmpeg']) {
  test(`the image ${image} serves and records the demo as an ordinary user with a read-only root`, async (t) => {
    const { root, start } = unpack(t, image);
    const withoutVolume = start('image-read-only');
    assert.equal(await withoutVolume.exited, '1');
    assert.match(withoutVolume.log(), /\/data.*Read-only file system/);

    const container = start('image', volumeOf(root));
    await servesDemo();
    await waitForRecording(`${root}/data`);
    assert.match(run('runc', `--root=${folder}/runc`, 'exec', 'image', 'headwater', 'streams'), /demo +live/);
    assert.equal(await container.stop(), '0');
  });
}

test('the image with ffmpeg transcodes with libx264', async (t) => {
  const { root, start } = unpack(t, 'headwater-ffmpeg');
  const ladder = '[[renditions]]\nstreams = "demo"\nladder = ["144p"]\nwhen = "always"';
  fs.writeFileSync(`${root}/headwater.toml`, `${ladder}\n[transcode]\nencoder = "libx264"`);
  start('image-ffmpeg', volumeOf(root));
  await servesDemo();
  const master = 'http://127.0.0.1:8080/hls/demo/index.m3u8';
  const rendition = await until('the rendition has a segment', async () => {
    const url = new URL(/^[^#\n]*video-144p.*/m.exec(await (await fetch(master)).text())[0], master);
    return (await (await fetch(url)).text()).includes('#EXTINF') && url.href;
  });
  assert.match(run('ffprobe', '-show_entries', 'stream=codec_name,height', '-of', 'csv', rendition), /h264,144/);
  assert.match(run('runc', `--root=${folder}/runc`, 'ps', 'image-ffmpeg', '-efww'), /ffmpeg .*libx264/);
});

test('the Debian package has a valid unit, whose commands start and reload a node', async (t) => {
  const root = `${folder}/debian`;
  run('dpkg-deb', '--extract', run('deploy/debian/build', BINARY), root);
  const unit = fs
    .readFileSync(`${root}/usr/lib/systemd/system/headwater.service`, 'utf8')
    .replace(/([= ]-?)\//g, `$1${root}/`);
  fs.writeFileSync(`${folder}/headwater.service`, unit);
  assert.equal(run('sh', '-c', `systemd-analyze verify ${folder}/headwater.service 2>&1`), '');
  const [[program, ...args], reload] = ['Start', 'Reload'].map((key) =>
    new RegExp(`Exec${key}=(.*)`).exec(unit)[1].split(' '),
  );
  const node = new Program('debian', program, args.with(0, 'demo'));
  t.after(() => node.stop());
  await servesDemo();
  run(...reload);
});
