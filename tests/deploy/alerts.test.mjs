// Prometheus scrapes three nodes: each alert fires on its fault and ends after it, and every dashboard query has data.
// The rules' durations are shortened, and nothing else.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, waitForFrames } from '../e2e/lib/browser.mjs';
import { publishRtmp } from '../e2e/lib/encoders.mjs';
import { ROOT, ports, startCluster, startNode } from '../e2e/lib/node.mjs';
import { openPlayer, servePlayers } from '../e2e/lib/players.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { until } from '../e2e/lib/wait.mjs';

const SPEED_UP = 15;
const FILES = path.join(ROOT, 'deploy/observability');
const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-alerts-'));
const rules = fs.readFileSync(`${FILES}/alerts.yaml`, 'utf8');
const fired = new Set();
let nodes = [];
let prometheus, api, browser, players, encoder;

/** A certificate of 90 days, of which `daysLeft` remain. */
function certify(daysLeft) {
  execFileSync(
    'faketime',
    [
      `${90 - daysLeft} days ago`,
      'openssl',
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-nodes',
      '-days',
      '90',
      '-subj',
      '/CN=localhost',
      '-keyout',
      `${folder}/new.pem`,
      '-out',
      `${folder}/new.pem`,
    ],
    { stdio: 'ignore' },
  );
  fs.renameSync(`${folder}/new.pem`, `${folder}/certificate.pem`);
}

before(async () => {
  execFileSync('promtool', ['check', 'rules', `${FILES}/alerts.yaml`]);
  certify(90);
  nodes = await startCluster('alerts', 2);
  nodes.push(
    await startNode('alerts-3', {
      join: nodes[0],
      env: {
        HEADWATER_LIMITS__SESSIONS: '1',
        HEADWATER_HTTP__TLS__CERTIFICATE: `${folder}/certificate.pem`,
        HEADWATER_HTTP__TLS__LISTEN: `127.0.0.1:${await ports()}`,
      },
    }),
  );
  const shorter = (_, lead, count, unit) => `${lead}${(count * (unit === 'm' ? 60 : 1)) / SPEED_UP}s`;
  fs.writeFileSync(`${folder}/alerts.yaml`, rules.replace(/(for: |\[)(\d+)([ms])/g, shorter));
  fs.writeFileSync(
    `${folder}/prometheus.yaml`,
    JSON.stringify({
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: ['alerts.yaml'],
      scrape_configs: [
        { job_name: 'headwater', static_configs: [{ targets: nodes.map(({ url }) => new URL(url).host) }] },
      ],
    }),
  );
  const address = `127.0.0.1:${await ports()}`;
  prometheus = new Program('prometheus', 'prometheus', [
    `--config.file=${folder}/prometheus.yaml`,
    `--storage.tsdb.path=${folder}/data`,
    `--web.listen-address=${address}`,
  ]);
  api = async (route) => (await (await fetch(`http://${address}/api/v1/${route}`)).json()).data;
  await until('three nodes are scraped', async () => (await api('query?query=up==1')).result.length === 3, 40_000);
  browser = await launch();
  players = await servePlayers();
  encoder = publishRtmp('alerts-encoder', nodes[0], 'live/show', { size: '320x180' });
  await nodes[0].live('live/show');
  await waitForFrames(await open(browser, 'alerts-whep', `${nodes[0].url}/play/live/show`), 'whep');
});
after(async () => {
  await browser?.close();
  players?.stop();
  await Promise.all([encoder, prometheus, ...nodes].map((one) => one?.kill()));
  fs.rmSync(folder, { recursive: true });
});

const fires = async (name) =>
  (await api('alerts')).alerts.some(({ labels, state }) => labels.alertname === name && state === 'firing');
const ends = (name) => until(`${name} has ended`, async () => !(await fires(name)), 60_000);

/** `cause` begins a fault, and returns what ends it. */
function testAlert(name, cause) {
  test(name, async () => {
    await ends(name);
    const repair = await cause();
    await until(`${name} fires`, () => fires(name), 60_000);
    fired.add(name);
    await repair();
    await ends(name);
  });
}

function pause(...programs) {
  for (const { child } of programs) child.kill('SIGSTOP');
  return () => programs.forEach(({ child }) => child.kill('SIGCONT'));
}

test('every dashboard query has data', async () => {
  const { panels } = JSON.parse(fs.readFileSync(`${FILES}/dashboard.json`, 'utf8'));
  for (const {
    title,
    targets: [{ expr }],
  } of panels) {
    const query = new URLSearchParams({ query: expr.replaceAll('$stream', '.*').replaceAll('$__rate_interval', '1m') });
    await until(`${title} has data`, async () => {
      if (title === 'Start-up time')
        await waitForFrames(await open(browser, 'alerts-start', `${nodes[0].url}/play/live/show`), 'whep');
      return (await api(`query?${query}`)).result.some(({ value }) => Number.isFinite(Number(value[1])));
    });
  }
  for (const context of browser.contexts()) await context.close();
});

testAlert('HeadwaterPublisherFrozen', () => pause(encoder));
testAlert('HeadwaterViewersRebuffering', async () => {
  const page = await openPlayer(browser, players, 'hls.js');
  await page.evaluate((url) => {
    window.hlsConfig = { cmcd: {} };
    return window.watch('hls.js', url, { observeMs: 2_000, timeoutMs: 20_000 });
  }, `${nodes[1].url}/hls/live/show/index.m3u8`);
  const resume = pause(encoder);
  await until('the player stalls', async () =>
    (await nodes[0].api('/api/v1/streams/live/show')).health.problems.some(({ kind }) => kind === 'frozen'),
  );
  resume();
  return () => {};
});
testAlert('HeadwaterPublisherUnhealthy', () => {
  const rare = publishRtmp('alerts-rare', nodes[0], 'live/rare', { size: '160x90', gop: 150 });
  return () => rare.kill();
});
testAlert('HeadwaterNodeFull', () => {
  const only = publishRtmp('alerts-only', nodes[2], 'live/only', { size: '160x90' });
  return () => only.kill();
});
testAlert('HeadwaterCertificateExpiring', () => {
  certify(3);
  return () => certify(90);
});
testAlert('HeadwaterNoCertificate', () => {
  certify(-1);
  return () => certify(90);
});
testAlert('HeadwaterNoLeader', () => pause(nodes[1].program, nodes[2].program));
testAlert('HeadwaterNodeDown', async () => {
  await nodes[1].program.kill();
  return () => nodes[1].restart();
});

test('no alert is left untested', () => assert.deepEqual(fired, new Set(rules.match(/(?<=alert: )\w+/g))));
