// `tests/run concerned` finds the right tests, and its table is complete.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { ROOT, concerning, isModule, listSpecs, listedFor } from '../../concerns/find.mjs';
import { CONCERNS } from '../../concerns/table.mjs';

const output = (program, ...args) => execFileSync(program, args, { cwd: ROOT, encoding: 'utf8' }).trim();
const FILES = output('git', 'ls-files', '--cached', '--others', '--exclude-standard').split('\n');
const NAMED = Object.values(CONCERNS).flatMap((names) => names.split(' '));
const bashList = (name) =>
  output('bash', '-c', `describe() { :; }; for f in tests/suites/*.sh; do . $f; done; echo \${${name}[*]}`).split(' ');

test('a file gets the row with the longest path', () => {
  assert.deepEqual(concerning(['origin/web/sdk/vendors.js']), { specs: ['vendors'], modules: [] });
});

test('a spec concerns itself and what it imports', () => {
  assert.deepEqual(concerning(['tests/e2e/specs/manual.test.mjs']).specs, ['manual']);
  const { specs } = concerning(['tests/e2e/lib/clips.mjs']);
  assert.ok(specs.includes('backup'), 'through encoders.mjs');
  assert.ok(!specs.includes('deploy'));
});

test("a crate's own tests concern nothing else", () => {
  const files = [
    'origin/protocols/hls/src/service/tests.rs',
    'origin/capabilities/room/src/api/tests/mod.rs',
    'sfu/tests/sessions/main.rs',
  ];
  assert.deepEqual(concerning(files), { specs: [], modules: [] });
});

test('a module stands for those below it', () => {
  assert.deepEqual(concerning(['origin/capabilities/room/src/lib.rs']).modules, ['cluster::rooms::']);
  assert.deepEqual(concerning(['origin/capabilities/room/src/lib.rs', 'tests/tests/nodes/cluster/tree.rs']).modules, [
    'cluster::',
  ]);
});

test('each row has files, and names tests that exist', () => {
  const idle = Object.keys(CONCERNS).filter((start) => !FILES.some((file) => file.startsWith(start)));
  assert.deepEqual(idle, []);
  const exists = (name) => {
    if (!isModule(name)) return listSpecs().includes(name);
    const module = path.join(ROOT, 'tests/tests/nodes', ...name.split('::'));
    // Some modules have only helpers.
    return fs.existsSync(module) || /#\[(tokio::)?test/.test(fs.readFileSync(`${module}.rs`, 'utf8'));
  };
  assert.deepEqual(
    NAMED.filter((name) => !exists(name)),
    [],
  );
});

test('each crate has a row', () => {
  const roots = FILES.filter((file) => file.endsWith('/src/lib.rs') && !file.startsWith('tests/'));
  assert.deepEqual(
    roots.filter((file) => listedFor(file).length === 0),
    [],
    'add it to tests/concerns/table.mjs',
  );
});

test('each spec of the second tier is in a row', () => {
  const known = [...NAMED, ...bashList('GATE_SPECS')];
  assert.deepEqual(
    listSpecs().filter((name) => !known.includes(name)),
    [],
    'add it to tests/concerns/table.mjs',
  );
});

test('the lists of the suites name specs that exist, and none runs twice', () => {
  const sharing = [...bashList('E2E_UNTIMED'), ...bashList('E2E_LIGHT')];
  const unknown = [...sharing, ...bashList('GATE_SPECS')].filter((name) => !listSpecs().includes(name));
  assert.deepEqual(unknown, []);
  assert.equal(new Set(sharing).size, sharing.length);
});
