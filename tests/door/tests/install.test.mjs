// An old or missing Node.js is refused with its remedy, before anything is installed with it.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { test } from 'node:test';

const INSTALL = path.resolve(import.meta.dirname, '../install.sh');

/** Runs `command` of install.sh on a machine whose only program is a Node.js of that version, if one is given. */
function run(command, version) {
  const node = version ? `node() { echo ${version}; }` : '';
  const script = `PATH=/nonexistent; . "$0"; ${node}\n${command}`;
  return spawnSync('bash', ['-c', script, INSTALL], { encoding: 'utf8' });
}

for (const version of ['v8.17.0', 'v18.19.0', 'v25.9.0', undefined]) {
  const found = version ?? 'none';
  test(`the set-up ends if the Node.js that it finds is ${found}`, () => {
    const { status, stdout, stderr } = run('setup', version);
    assert.equal(status, 1);
    assert.equal(
      stdout,
      `the tests need Node.js 26 or later, and found ${found}: install it from https://nodejs.org\n`,
    );
    assert.equal(stderr, '');
  });
}

test('Node.js 26 and later ones are accepted', () => {
  for (const version of ['v26.0.0', 'v27.1.0', 'v100.0.0']) {
    const { status, stdout } = run('need_node', version);
    assert.deepEqual([status, stdout], [0, ''], version);
  }
});
