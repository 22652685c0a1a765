// ./run installs the build tools that a machine lacks, with that machine's package manager.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';

const RUN = path.resolve(import.meta.dirname, '../../../run');
const locate = (name) => execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim();

/** Runs `./run demo` on a machine that has only `programs`: their names, and a line of shell for each. */
function runDemo(t, [system, processor], programs) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-run-'));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const write = (name, line) => fs.writeFileSync(path.join(folder, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
  for (const name of ['dirname', 'env']) fs.symlinkSync(locate(name), path.join(folder, name));
  write('uname', `[ "$1" = -s ] && echo ${system} || echo ${processor}`);
  write('cargo', '');
  write('sudo', '"$@"');
  fs.mkdirSync(path.join(folder, 'demo'));
  write('demo/headwater', 'echo started "$@"');
  for (const [name, line] of Object.entries(programs)) write(name, line);
  const env = { PATH: folder, HOME: folder, CARGO_TARGET_DIR: folder };
  return spawnSync(locate('bash'), [RUN, 'demo'], { env, encoding: 'utf8' });
}

const APPLE_SILICON = ['Darwin', 'arm64'];
const MAC_TOOLS = { 'xcode-select': '', brew: 'echo brew "$@"' };
const APT = { 'apt-get': 'echo apt-get "$@"' };

for (const [machine, programs, installation] of [
  [APPLE_SILICON, MAC_TOOLS, /^brew install cmake$/m],
  [['Darwin', 'x86_64'], MAC_TOOLS, /^brew install cmake nasm$/m],
  [['Linux', 'x86_64'], { ...APT, cc: '' }, /^apt-get install .*recommends build-essential cmake nasm$/m],
  [['Linux', 'aarch64'], { ...APT, cc: '', 'c++': '' }, /^apt-get install .*recommends cmake$/m],
]) {
  test(`on ${machine.join(' ')} it installs what is missing, and starts the demo`, (t) => {
    const { stdout, stderr } = runDemo(t, machine, programs);
    assert.match(stderr, installation);
    assert.equal(stdout, 'started demo\n');
  });
}

test('a Mac that has the tools needs no Homebrew', (t) => {
  assert.equal(runDemo(t, APPLE_SILICON, { 'xcode-select': '', cmake: '' }).stdout, 'started demo\n');
});

for (const [what, programs, remedy] of [
  ['without a compiler', { ...MAC_TOOLS, 'xcode-select': 'exit 2' }, /xcode-select --install/],
  ['without Homebrew', { 'xcode-select': '' }, /install Homebrew .*: cmake/],
  ['whose Homebrew fails', { ...MAC_TOOLS, brew: 'exit 1' }, /could not install cmake/],
]) {
  test(`a Mac ${what} is told what to do`, (t) => {
    const { status, stdout, stderr } = runDemo(t, APPLE_SILICON, programs);
    assert.deepEqual([status, stdout], [1, '']);
    assert.match(stderr, remedy);
  });
}
