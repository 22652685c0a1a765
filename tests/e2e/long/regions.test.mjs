// Nine nodes in three regions, started with the commands of `docs/regions.md`. Chromium plays by WHEP and by HTTP
// from a relay below another relay. This is heavy for a small machine, so only `tests/run long regions-play` runs it.
// Node failures in such a network are tested in `tests/tests/nodes/regions`.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { launch, open, read, sampleLatency } from '../lib/browser.mjs';
import { BINARY, ROOT } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { playAll, publishPattern } from '../lib/fixture.mjs';
import { OUT, percentile, report, until } from '../lib/wait.mjs';

const STREAM = 'live/cam';
const FIRST = 'http://10.98.0.1:8080';
const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-regions-'));
const env = { ...process.env, PATH: `${process.env.PATH}:${path.dirname(BINARY)}:/usr/sbin:/sbin` };
const ends = [];
after(async () => {
  for (const end of ends.reverse()) await end();
  const logs = path.join(folder, 'regions');
  for (const name of fs.existsSync(logs) ? fs.readdirSync(logs) : []) {
    if (name.endsWith('.log')) fs.copyFileSync(path.join(logs, name), path.join(OUT, `regions-${name}`));
  }
  fs.rmSync(folder, { recursive: true, force: true });
});

/** The document's shell blocks, in order. */
const blocks = [
  ...fs.readFileSync(path.join(ROOT, 'docs/regions.md'), 'utf8').matchAll(/^```(?:sh|bash)\n(.*?)^```/gms),
].map(([, code]) => code);
const blockWith = (text) => {
  const found = blocks.find((code) => code.includes(text));
  assert.ok(found, `docs/regions.md shows '${text}'`);
  return found;
};

/** Starts the document's emulated network, which runs until its stdin is closed. */
async function network() {
  const [line] = blockWith('wan a1=a')
    .split('\n')
    .filter((one) => one.startsWith('wan '));
  const log = fs.openSync(path.join(OUT, 'regions-wan.log'), 'w');
  const child = spawn('bash', ['-c', `exec ${line}`], { env, stdio: ['pipe', log, log] });
  const exited = new Promise((resolve) => {
    child.once('exit', resolve);
  });
  ends.push(() => {
    child.stdin.end();
    return exited;
  });
  const output = () => fs.readFileSync(path.join(OUT, 'regions-wan.log'), 'utf8');
  await until('the network is up', () => child.exitCode !== null || output().includes('Ctrl-D'));
  assert.equal(child.exitCode, null, output());
}

/** Starts the document's nodes, which run until their shell is terminated. */
async function nodes() {
  const script = `${blockWith('node a1 a 1')}\necho all are there\ntrap 'kill $(jobs -p); wait' TERM\nwait`;
  const shell = new Program('regions-nodes', 'bash', ['-euc', `cd ${folder}\n${script}`], env);
  ends.push(() => shell.stop());
  await until('nine nodes are ready', () => !shell.alive || shell.log().includes('all are there'), 120_000);
  assert.ok(shell.alive, shell.log());
}

test('Chromium plays from a relay below a relay, by WHEP and by HTTP', { timeout: 300_000 }, async () => {
  await network();
  await nodes();
  const browser = await launch();
  ends.push(() => browser.close());
  /** A minimal fixture for one node. */
  const at = (url) => ({ open: (name, route) => open(browser, `regions-${name}`, url + route) });
  await publishPattern(at(FIRST), STREAM);
  const tree = await until('the stream has a tree', async () => {
    const answer = await fetch(`${FIRST}/api/v1/cluster/tree/${STREAM}`);
    return answer.ok && answer.json();
  });
  const leaf = tree.nodes.find(({ depth, region }) => depth === 2 && region === 'b');
  assert.ok(leaf, `no relay is below another: ${JSON.stringify(tree)}`);
  const url = `http://10.98.0.${leaf.id}:8080`;
  const page = await playAll(at(url), STREAM);
  const { coming } = await (await fetch(`${url}/api/v1/cluster/tree/${STREAM}`)).json();
  const parent = tree.nodes.find(({ id }) => id === coming.parent);
  assert.equal(parent.role, 'relay', 'the stream arrives through a relay');
  const figures = { node: leaf.name, from: parent.name, delayMs: coming.delay_ms };
  for (const which of ['whep', 'hls']) {
    const seen = await sampleLatency(page, which, 10_000, 30);
    const { startupMs, reconnects, stalls } = await read(page, which);
    figures[which] = {
      p50: percentile(seen, 0.5),
      p95: percentile(seen, 0.95),
      frames: seen.length,
      startupMs,
      reconnects,
      stalls,
    };
  }
  await page.screenshot({ path: path.join(OUT, 'regions-play.png') });
  const overview = await open(browser, 'regions-overview', url);
  await overview.getByRole('link', { name: STREAM, exact: true }).click();
  // Bitrates appear with the second poll.
  await overview
    .locator('svg.tree')
    .getByText(/b\/s.* on this hop .* behind the camera/)
    .first()
    .waitFor();
  await overview.screenshot({ path: path.join(OUT, 'regions-tree.png') });
  report('regions', figures);
  assert.deepEqual([...page.failures, ...overview.failures], []);
});
