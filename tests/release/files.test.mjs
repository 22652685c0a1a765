// Each file of a release, opened by the tools that its users have.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { ROOT } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { downloadText, scratchFolder } from '../e2e/lib/services.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { COMMIT, DIST, VERSION, VERSION_LINE, nameFor, packageFor, run, tarballFor } from './release.mjs';

const ARCHITECTURES = ['amd64', 'arm64'];
const scratch = scratchFolder();
const newFolder = () => fs.mkdtempSync(`${scratch}/`);
const read = (...parts) => fs.readFileSync(path.join(...parts), 'utf8');

function unpack(...archives) {
  const folder = newFolder();
  for (const archive of archives) run('tar', '--extract', '--directory', folder, '--file', path.resolve(DIST, archive));
  return folder;
}

function unpackPackage(architecture) {
  const folder = newFolder();
  run('dpkg-deb', '--extract', packageFor(architecture), folder);
  return folder;
}

test('the checksums cover every file', () => {
  const checked = run('env', '-C', DIST, 'LC_ALL=C', 'sha256sum', '--check', '--strict', 'SHA256SUMS');
  const files = fs.readdirSync(DIST).filter((name) => name !== 'SHA256SUMS');
  assert.deepEqual(checked.split('\n').toSorted(), files.map((name) => `${name}: OK`).toSorted());
});

for (const architecture of ARCHITECTURES) {
  const name = nameFor(architecture);

  test(`the ${architecture} program needs only glibc 2.34, and its debug information lies apart`, () => {
    const folder = path.join(unpack(tarballFor(architecture), `${name}-debug.tar.gz`), name);
    const program = path.join(folder, 'headwater');
    const headers = run('readelf', '--wide', '--dynamic', '--version-info', '--section-headers', program);
    const minors = [...headers.matchAll(/GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor));
    assert.ok(minors.length > 0 && Math.max(...minors) <= 34, `${minors}`);
    assert.doesNotMatch(headers, /libstdc\+\+|libgcc_s|\.debug_line|\.symtab/);
    assert.match(run('readelf', '--string-dump=.gnu_debuglink', program), /headwater\.debug/);
    const [address] = run('sh', '-c', `nm "$0" | grep -m 1 '9headwater3cli4main'`, `${program}.debug`).split(' ');
    assert.match(run('addr2line', '-e', program, address), /origin\/src\/cli\/mod\.rs:\d+/);
    for (const own of [ROOT, process.env.CARGO_HOME ?? `${os.homedir()}/.cargo`]) {
      assert.ok(!fs.readFileSync(program).includes(`${own}/`), `it names ${own}`);
    }
    assert.ok(
      fs.readFileSync(path.join(unpackPackage(architecture), 'usr/bin/headwater')).includes(COMMIT.slice(0, 8)),
    );
  });

  test(`the ${architecture} image loads, and serves the demo with its own libraries`, async (t) => {
    const store = newFolder();
    const storage = ['--storage-driver=vfs', `--root=${store}/files`, `--runroot=${store}/run`];
    const buildah = (...args) => run('buildah', ...storage, ...args);
    run('podman', ...storage, `--tmpdir=${store}/tmp`, 'load', '--input', path.join(DIST, `${name}-image.tar`));
    const container = buildah('from', '--pull-never', `--arch=${architecture}`, `headwater:${VERSION}`);
    const { OCIv1: image, Docker: docker } = JSON.parse(buildah('inspect', container));
    assert.equal(image.architecture, architecture);
    assert.equal(image.config.Labels['org.opencontainers.image.revision'], COMMIT);
    assert.ok(docker.config.Healthcheck);
    const root = buildah('mount', container);
    assert.match(read(root, 'usr/share/doc/headwater/THIRD-PARTY.txt'), /^openh264 /m);
    assert.ok(read(root, 'etc/ssl/certs/ca-certificates.crt').match(/BEGIN CERTIFICATE/g).length > 100);

    const qemu = architecture === 'arm64' ? ['/qemu'] : [];
    fs.copyFileSync('/usr/bin/qemu-aarch64-static', `${root}/qemu`);
    const chroot = [`--userspec=${image.config.User}`, root, ...qemu, ...image.config.Entrypoint];
    assert.equal(run('chroot', ...chroot, '--version'), VERSION_LINE);
    const env = Object.fromEntries(image.config.Env.map((pair) => pair.split('=')));
    const small = { HEADWATER_DEMO__SPORTS: 'false', HEADWATER_DEMO__WIDTH: '320', HEADWATER_DEMO__HEIGHT: '180' };
    const demo = new Program(`image-${architecture}`, '/usr/sbin/chroot', [...chroot, 'demo'], { ...env, ...small });
    t.after(() => demo.stop());
    await until('the demo is served', () => downloadText('http://127.0.0.1:8080/hls/demo/index.m3u8'));
    assert.match(await downloadText('http://127.0.0.1:8080/assets/vendor/hls.js'), /Hls/);
  });
}

test('the package has man pages, and completions that the three shells use', () => {
  const share = path.join(unpackPackage('amd64'), 'usr/share');
  const man = (page) => run('sh', '-c', 'MANWIDTH=200 man --warnings --manpath "$0/man" "$1" 2>&1', share, page);
  assert.match(man('headwater'), /^HEADWATER\(1\).*headwater-demo\(1\).*EXAMPLES/is);
  assert.doesNotMatch(man('headwater'), /warning:|man-pages/);
  assert.match(man('headwater-cluster-join-token'), /--role/);

  const typed = 'COMP_WORDS=(headwater cluster dr); COMP_CWORD=2; _headwater headwater dr cluster; echo $COMPREPLY';
  assert.equal(run('bash', '-c', `source "$0"; ${typed}`, `${share}/bash-completion/completions/headwater`), 'drain');
  const fish = `source ${share}/fish/vendor_completions.d/headwater.fish; function headwater; end`;
  assert.match(run('fish', '--no-config', '-c', `${fish}; complete -C 'headwater cluster dr'`), /^drain\t/);
  const zsh = `fpath+=${share}/zsh/vendor-completions; autoload compinit; compinit -u -D; echo $_comps[headwater]`;
  assert.equal(run('zsh', '-f', '-c', zsh), '_headwater');
});

test('the licences name the C libraries, and come with the tarball and the package', () => {
  const licenses = read(DIST, 'THIRD-PARTY.txt');
  for (const holder of [/Cisco Systems/, /Xiph\.Org/, /OpenSSL/, /Dailymotion/, /Mozilla Public License/, /LLVM/]) {
    assert.match(licenses, holder);
  }
  assert.equal(read(unpack(tarballFor('arm64')), nameFor('arm64'), 'licenses/THIRD-PARTY.txt'), licenses);
  assert.equal(read(unpackPackage('arm64'), 'usr/share/doc/headwater/THIRD-PARTY.txt'), licenses);
});

test('the npm package, the chart and the manual have the version', () => {
  const library = path.join(unpack(`headwater-player-${VERSION}.tgz`), 'package');
  assert.equal(JSON.parse(read(library, 'package.json')).version, VERSION);
  for (const file of ['README.md', 'LICENSE-MIT', 'LICENSE-APACHE']) assert.ok(read(library, file), file);
  const chart = read(unpack(`headwater-${VERSION}-chart.tgz`), 'headwater/Chart.yaml');
  assert.ok(chart.includes(`\nversion: ${VERSION}\nappVersion: ${VERSION}\n`));
  const manual = path.join(unpack(`headwater-${VERSION}-manual.tar.gz`), `headwater-${VERSION}-manual`);
  assert.match(read(manual, 'install.html'), /headwater demo/);
});
