// Builds the image and the Debian package around the built program, and runs the demo from each.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { BINARY, ROOT } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { report, until } from '../e2e/lib/wait.mjs';

const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-packages-'));
fs.chmodSync(folder, 0o755);
after(() => fs.rmSync(folder, { recursive: true }));
const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, encoding: 'utf8', stdio: 'pipe' }).trim();
const servesDemo = () =>
  until('the demo is served', async () => (await fetch('http://127.0.0.1:8080/hls/demo/index.m3u8')).ok);

test('the image serves the demo as an ordinary user with a read-only root', async (t) => {
  const buildah = (...args) =>
    run('buildah', '--storage-driver=vfs', `--root=${folder}/storage`, `--runroot=${folder}/run`, ...args);
  run('deploy/image-files', BINARY, `${folder}/build/image`);
  // The program is built already, so this folder stands in for the first stage.
  buildah(
    'build',
    '--isolation=chroot',
    '--format=docker',
    `--build-context=build=${folder}/build`,
    '-f',
    'deploy/Dockerfile',
    '-t',
    'headwater',
    `${folder}/build`,
  );
  const { config } = JSON.parse(buildah('inspect', '--type=image', 'headwater')).OCIv1;
  const root = buildah('mount', buildah('from', '--pull-never', 'headwater'));
  report('image', { megabytes: Number.parseInt(run('du', '-sm', root), 10) });
  run('runc', 'spec', '--bundle', folder);
  const spec = JSON.parse(fs.readFileSync(`${folder}/config.json`, 'utf8'));
  const [uid, gid] = config.User.split(':').map(Number);
  assert.ok(uid > 0 && fs.statSync(`${root}/data`).uid === uid);
  Object.assign(spec.process, {
    terminal: false,
    user: { uid, gid },
    env: config.Env,
    args: [...config.Entrypoint, 'demo'],
    capabilities: {},
  });
  spec.root = { path: root, readonly: true };
  spec.linux.namespaces = spec.linux.namespaces.filter(({ type }) => type !== 'network');
  const start = (name) => {
    fs.writeFileSync(`${folder}/config.json`, JSON.stringify(spec));
    return new Program(name, 'runc', [`--root=${folder}/runc`, 'run', '--bundle', folder, name]);
  };

  const withoutVolume = start('image-read-only');
  assert.equal(await withoutVolume.exited, '1');
  assert.match(withoutVolume.log(), /\/data.*Read-only file system/);

  spec.mounts.push({ destination: '/data', type: 'bind', source: `${root}/data`, options: ['bind', 'rw'] });
  const container = start('image');
  t.after(() => container.stop());
  await servesDemo();
  assert.match(run('runc', `--root=${folder}/runc`, 'exec', 'image', 'headwater', 'streams'), /demo +live/);
  assert.equal(await container.stop(), '0');
});

test('the Debian package has a valid unit, whose commands start and reload a node', async (t) => {
  const root = `${folder}/debian`;
  run('dpkg-deb', '--extract', run('deploy/debian/build', BINARY), root);
  const unit = fs
    .readFileSync(`${root}/lib/systemd/system/headwater.service`, 'utf8')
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
