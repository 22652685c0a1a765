// What a release rests on: one version, a checkout that is its commit, the licences, and the workflows' commands.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { partsOfCrates, render } from '../../../deploy/dist/licenses.mjs';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const read = (file) => fs.readFileSync(path.join(ROOT, file), 'utf8');
const run = (cwd, program, ...args) => execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe' });
const [, VERSION] = /^version = "(.*)"/m.exec(read('Cargo.toml'));

/** A new folder with these files and their texts. */
function folderWith(t, files) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-release-'));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true });
    fs.writeFileSync(path.join(folder, name), text, { mode: 0o755 });
  }
  return folder;
}

const copiesOf = (...files) => Object.fromEntries(files.map((file) => [file, read(file)]));

test('the crates, the npm package, the chart and the changelog have one version', () => {
  const required = read('Cargo.toml').match(/(?<=^headwater.* version = ")[^"]*/gm);
  assert.deepEqual(new Set(required), new Set([`=${VERSION}`]));
  const fuzzed = read('tests/fuzz/Cargo.lock').match(/(?<=name = "headwater(?!-fuzz).*"\nversion = ")[^"]*/g);
  assert.deepEqual(new Set(fuzzed), new Set([VERSION]));
  assert.equal(JSON.parse(read('origin/web/sdk/package.json')).version, VERSION);
  assert.ok(read('deploy/helm/headwater/Chart.yaml').includes(`\nversion: ${VERSION}\nappVersion: ${VERSION}\n`));
  assert.equal(/^## (.*)/m.exec(read('CHANGELOG.md'))[1], VERSION);
});

test('each published crate and the npm package have a README and both licence texts', () => {
  const { packages } = JSON.parse(run(ROOT, 'cargo', 'metadata', '--no-deps', '--format-version=1'));
  const crates = packages.filter(({ publish }) => publish === null);
  const published = crates.map(({ manifest_path: manifest, readme }) => [path.dirname(manifest), readme]);
  for (const [folder, readme] of [...published, [path.join(ROOT, 'origin/web/sdk'), 'README.md']]) {
    assert.ok(readme && fs.existsSync(path.join(folder, readme)), folder);
    for (const license of ['LICENSE-MIT', 'LICENSE-APACHE']) {
      assert.equal(fs.readFileSync(path.join(folder, license), 'utf8'), read(license), folder);
    }
  }
});

test('a release is refused unless the checkout is what its version and commit say', (t) => {
  const scripts = copiesOf('deploy/dist/common.sh', 'deploy/dist/check-checkout');
  const folder = folderWith(t, { ...scripts, 'Cargo.toml': 'version = "1.2.3"\n', 'CHANGELOG.md': '## 1.2.30\n' });
  const git = (...args) => run(folder, 'git', '-c', 'user.name=test', '-c', 'user.email=test@example.org', ...args);
  const commit = () => git('commit', '--all', '--allow-empty', '--no-gpg-sign', '--message=a change');
  const refusal = () => spawnSync(path.join(folder, 'deploy/dist/check-checkout'), { encoding: 'utf8' }).stderr;

  assert.match(refusal(), /make it in a git checkout/);
  git('init');
  git('add', '.');
  commit();
  assert.match(refusal(), /CHANGELOG.md has no section '## 1.2.3'/);
  fs.writeFileSync(path.join(folder, 'CHANGELOG.md'), '## 1.2.3\n');
  assert.match(refusal(), /commit or remove these changes:\n M CHANGELOG.md/);
  commit();
  assert.equal(refusal(), '');
  git('tag', 'v1.2.4');
  assert.match(refusal(), /has the tag v1.2.4, but the version 1.2.3/);
  commit();
  git('tag', 'v1.2.3');
  assert.equal(refusal(), '');
  commit();
  assert.match(refusal(), /1.2.3 was released from another commit/);
});

test("a draft gets its own section of the changelog, and the release's files", (t) => {
  const folder = folderWith(t, {
    ...copiesOf('deploy/dist/common.sh', 'deploy/dist/draft', 'tests/door/install.sh'),
    'Cargo.toml': 'version = "1.2.3"\n',
    'CHANGELOG.md': '# Changelog\n## 1.2.3\n### New\n- this\n## 1.2.2\n- that\n',
    'bin/gh': '#!/bin/sh\necho "$@"; cat',
    'bin/git': '#!/bin/sh\necho tagged',
    'target/dist/COMMIT': 'tagged\n',
    'target/dist/headwater-1.2.3-linux-amd64.tar.gz': '',
    'target/dist/headwater-1.2.3-linux-arm64.tar.gz': '',
  });
  const env = { HOME: folder, PATH: `${folder}/bin:${process.env.PATH}` };
  const draft = () => spawnSync(path.join(folder, 'deploy/dist/draft'), { env, encoding: 'utf8' });
  assert.match(draft().stdout, /^release create v1.2.3 --draft .*arm64.tar.gz\n### New\n- this\n$/);
  fs.writeFileSync(path.join(folder, 'target/dist/COMMIT'), 'another\n');
  assert.match(draft().stderr, /not of the commit with the tag v1.2.3/);
  fs.rmSync(path.join(folder, 'target/dist/headwater-1.2.3-linux-arm64.tar.gz'));
  assert.match(draft().stderr, /no release of 1.2.3 for arm64/);
});

test("a crate's licences are its own texts, its C sources', a sibling's, or the standard ones", (t) => {
  const folder = folderWith(t, {
    'whole/LICENSE-MIT': 'Own  text',
    'whole/NOTICE': 'A notice',
    'whole/src/license.rs': 'Code',
    'sibling/Cargo.toml': '',
    'binding/upstream/COPYING': 'Of the C sources',
    'rewrapped/LICENSE.md': 'Own\ntext\n',
    'standard/MIT.txt': 'Standard text',
  });
  const crate = (name, repository, license = 'MIT') => {
    const manifest = path.join(folder, name, 'Cargo.toml');
    return { name, version: '1.0.0', license, authors: [], repository, manifest_path: manifest };
  };
  const licensesOf = (...crates) => render(partsOfCrates(crates, path.join(folder, 'standard')));

  const text = licensesOf(crate('whole', 'a'), crate('sibling', 'a'), crate('binding', null), crate('rewrapped', null));
  assert.deepEqual(text.match(/(?<=texts: ).*/g), ['1, 2', '1, 2', '3, 4', '1']);
  assert.deepEqual(text.match(/(?<==\n\n).*/g), ['Own  text', 'A notice', 'Of the C sources', 'Standard text']);
  assert.throws(() => licensesOf(crate('sibling', 'a', 'Zlib')), /sibling has no text for its licence, Zlib/);
});

test("the workflows call only the project's scripts, with arguments that these take", () => {
  const workflows = fs.globSync('.github/workflows/*.yml', { cwd: ROOT }).map(read).join('');
  const [matrix] = /(?<= command:\n)( +- .*\n)+/.exec(workflows);
  const nightly = matrix.match(/(?<=- ).*/g).map((command) => `tests/run ${command}`);
  const steps = workflows.match(/(?<= run: ).*/g).filter((line) => !line.includes('matrix.command'));
  for (const line of new Set([...steps, ...nightly])) {
    const [script, ...args] = line.split(' ');
    fs.accessSync(path.join(ROOT, script), fs.constants.X_OK);
    if (script === 'tests/run') run(ROOT, script, ...args, '--help');
  }
  const [, rust] = /^rust-version = "(.*)"/m.exec(read('Cargo.toml'));
  assert.deepEqual(new Set(workflows.match(/(?<=image: rust:)[\d.]+/g)), new Set([rust]));
});
