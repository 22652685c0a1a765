// A newcomer's first minutes on a bare Debian, from the tarball and from the package.
import assert from 'node:assert/strict';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, waitForFrames } from '../e2e/lib/browser.mjs';
import { loopedClip } from '../e2e/lib/clips.mjs';
import { Operator, REMOTE } from '../e2e/lib/console.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { OUT, report, until } from '../e2e/lib/wait.mjs';
import { DEBIANS, Machine } from './machine.mjs';
import { VERSION_LINE, nameFor, packageFor, tarballFor } from './release.mjs';

const CONSOLE = 'http://127.0.0.1:8080';
const STREAM = 'my/show';

let browser;
before(async () => {
  browser = await launch({ fullScale: true });
});
after(() => browser?.close());

const secondsSince = (start) => Math.round((performance.now() - start) / 100) / 10;
const isReady = async () => (await fetch(`${CONSOLE}/readyz`)).ok;

async function watch(name, url, options) {
  const page = await open(browser, name, url, options);
  await waitForFrames(page, 'whep');
  await page.screenshot({ path: path.join(OUT, `${name}.png`) });
  await page.context().close();
}

/** Opens the first address that the demo prints, and returns it. */
async function watchDemo(demo) {
  const [url] = await until('the demo prints its page', () => /^http:\S+\/play\/demo$/m.exec(demo.log(200)));
  await watch(demo.name, url);
  assert.doesNotMatch(demo.log(200), /ERROR/);
  return url;
}

/** Sets a private stream up in the console, publishes it, and watches it from another machine. */
async function streamFromConsole(t, name) {
  const operator = await Operator.open(browser, name, CONSOLE, {});
  await operator.follow('New stream');
  await operator.fill({ 'Stream name': STREAM });
  await operator.page.getByLabel('Viewers with a token').press('Space');
  await operator.page.getByLabel('Turn on access control').press('Space');
  await operator.press('Set up the stream');
  await operator.press('Make a stream key');
  const server = await operator.value('RTMP server');
  const output = ['-f', 'flv', `${server}/${await operator.value('Stream key')}`];
  const encoder = new Program(`${name}-encoder`, 'ffmpeg', ['-nostdin', '-v', 'warning', ...loopedClip(), ...output]);
  t.after(() => encoder.kill());
  await operator.press('Make a viewer’s token');
  await watch(`${name}-own`, await operator.value('Player link'), { extraHTTPHeaders: REMOTE });
  await operator.close();
  const withoutToken = await fetch(`${CONSOLE}/hls/${STREAM}/index.m3u8`, { headers: REMOTE });
  assert.equal(withoutToken.status, 401);
}

for (const debian of Object.keys(DEBIANS)) {
  test(`on Debian ${debian}, the tarball plays the demo, and then a protected stream`, async (t) => {
    const machine = await Machine.boot(t, debian, [tarballFor('amd64')]);
    assert.equal(machine.run('newcomer', 'command -v cargo node ffmpeg; ls /etc/ssl 2>/dev/null; true'), '');
    const start = performance.now();
    machine.run('newcomer', 'tar xf /srv/headwater-*.tar.gz');
    const program = `cd ${nameFor('amd64')} && echo $$ >~/pid && exec ./headwater`;
    const demo = machine.launch('tarball-demo', 'newcomer', `${program} demo`);
    assert.equal(await watchDemo(demo), `${CONSOLE}/play/demo`);
    const demoSeconds = secondsSince(start);

    machine.run('newcomer', 'kill -INT $(cat pid)');
    assert.equal(await demo.exited, '0');
    machine.launch('tarball-serve', 'newcomer', `${program} serve --data my-node`);
    await until('the node is ready', isReady);
    await streamFromConsole(t, `${machine.name}-tarball`);
    report(`newcomer-${debian}-tarball`, { demoSeconds, ownStreamSeconds: secondsSince(start) });
  });

  test(`on Debian ${debian}, the package plays the demo beside its service, which takes a protected stream`, async (t) => {
    const machine = await Machine.boot(t, debian, [packageFor('amd64')]);
    const start = performance.now();
    const installed = machine.run('root', 'apt-get install --yes /srv/headwater_*.deb 2>&1');
    assert.match(installed, /console is at http:\/\/127\.0\.0\.1:8080\//);
    await until('the service is ready', isReady);
    const demo = machine.launch('package-demo', 'newcomer', 'exec headwater demo');
    assert.equal(await watchDemo(demo), 'http://127.0.0.1:8081/play/demo');
    const demoSeconds = secondsSince(start);

    await streamFromConsole(t, `${machine.name}-package`);
    report(`newcomer-${debian}-package`, { demoSeconds, ownStreamSeconds: secondsSince(start) });
    assert.equal(machine.run('newcomer', 'headwater --version'), VERSION_LINE);
    assert.match(machine.run('newcomer', 'headwater streams'), /my\/show +live/);
    machine.run('root', 'systemctl reload headwater');
    assert.equal(machine.run('root', 'dpkg --verify headwater'), '');
  });
}
