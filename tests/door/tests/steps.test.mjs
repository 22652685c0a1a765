// However a step runs, its failure fails the run, and its times are in the table.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';

const DOOR = path.resolve(import.meta.dirname, '..');

/** Runs `steps` as `tests/run` does, in a folder of its own. */
function run(t, steps) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-steps-'));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const script = `set -uo pipefail; . ${DOOR}/steps.sh; . ${DOOR}/report.sh; begin_run\n${steps}\nprint_report`;
  const env = { PATH: process.env.PATH, ROOT: folder, OUT: path.join(folder, 'out') };
  fs.mkdirSync(env.OUT);
  const { status, stdout } = spawnSync('bash', ['-c', script], { cwd: folder, env, encoding: 'utf8' });
  return { status, stdout, totals: stdout.trimEnd().split('\n').at(-1) };
}

for (const [how, steps] of Object.entries({
  'in the foreground': 'step bad false',
  'in the background': 'start_step bad false; finish_step bad',
  'beside another': 'quiet_step bad false & wait',
  'by a signal': `step bad sh -c 'kill -9 $$'`,
  'after its summary': `step bad sh -c 'echo "ℹ fail 0"; exit 1'`,
})) {
  test(`a step that fails ${how} fails the run`, (t) => {
    const { status, stdout, totals } = run(t, `${steps}; step good true`);
    assert.deepEqual([status, totals], [1, '1 passed, 1 failed']);
    assert.match(stdout, /^ +\d:\d\d +\d:\d\d {2}bad \(FAILED\)$/m);
  });
}

test('the totals add up the summaries of nextest and of node', (t) => {
  const nextest = `step rust echo '  Summary [ 1.5s] 12 tests run: 12 passed, 2 skipped'`;
  const { status, totals } = run(t, `${nextest}; step script printf 'ℹ pass 30\\nℹ fail 0\\n'`);
  assert.deepEqual([status, totals], [0, '42 passed, 0 failed']);
});

test('the end of a run repeats why a step failed', (t) => {
  const { stdout } = run(t, `step bad sh -c 'echo the cause; exit 1'; step good true`);
  assert.match(stdout, /FAILED: bad, log in out\/bad\.log.*\n {2}\| the cause\n/);
});

test('Ctrl-C ends the run, also if the step catches it', (t) => {
  const { status, stdout } = run(t, 'step catches sh -c "kill -INT $$; exit 1"; step next true');
  assert.equal(status, 130);
  assert.doesNotMatch(stdout, /next|FAILED/);
});

test('a run without a step fails', (t) => {
  assert.equal(run(t, ':').status, 1);
});

test('a check that writes to the work tree fails the run', (t) => {
  const { status, stdout } = run(t, 'git init -q; echo out >.gitignore; read_only step writes touch stray');
  assert.equal(status, 1);
  assert.match(stdout, /\?\? stray/);
});

test('the table has the slowest step first', (t) => {
  const { stdout } = run(t, String.raw`printf 'short\t9\t3\t1\t0\nlong one\t75\t130\t1\t0\n' >"$RUN/record"`);
  assert.match(stdout, /1:15 +2:10 {2}long one\n +0:09 +0:03 {2}short\n.* 2:13 {2}the whole run\n/);
});

test('a step in the background ends with the run', (t) => {
  const start = `mkfifo alive; start_step waits sh -c 'exec sleep 600 >alive'; exec 7<alive`;
  // Reading ends when the last writer has gone.
  const { stdout } = run(t, `${start}; end_run; timeout 30 cat <&7 && echo gone; begin_run`);
  assert.match(stdout, /^gone$/m);
});

test('no function of tests/run is defined twice, since the later one would replace the other', () => {
  const files = ['door', 'suites', 'long'].flatMap((name) => {
    const folder = path.join(DOOR, '..', name);
    const scripts = fs.readdirSync(folder).filter((file) => file.endsWith('.sh'));
    return scripts.map((file) => path.join(folder, file));
  });
  const names = files.flatMap((file) => fs.readFileSync(file, 'utf8').match(/^\w+(?=\(\))/gm) ?? []);
  assert.ok(names.includes('build_release'));
  assert.deepEqual(
    names.filter((name, at) => names.indexOf(name) !== at),
    [],
  );
});
