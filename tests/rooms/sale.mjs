// A sale's figures in `docs/performance.md`; started by `tests/run long sale`.
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { launch, open } from '../e2e/lib/browser.mjs';
import { BINARY, startCluster, startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { SIZES } from '../e2e/lib/screens.mjs';
import { send } from '../e2e/lib/services.mjs';
import { OUT, percentile, until } from '../e2e/lib/wait.mjs';

const LOADTEST = path.join(path.dirname(BINARY), 'headwater-loadtest');
const REPORT = path.join(OUT, 'sale-bids.json');
const ROUNDS = 9;
const VISITS = 10;
const env = { HEADWATER_ROOMS__GUESTS: 'load/**', HEADWATER_ROOMS__SUBJECT_RATE: '0', RUST_LOG: 'warn' };

/** 200 bidders on three new origins, each on a lot of its own and without pause. */
async function acceptedPerSecond(binary, more) {
  const nodes = await startCluster('sale', 3, { env, binary });
  try {
    const servers = nodes.map(({ url }) => url).join();
    const args = ['room', '--server', servers, '--bidders', '200', '--lots', '200', '--bid-rate', '0', ...more];
    await promisify(execFile)(LOADTEST, [...args, '--hold', '5s', '--json', REPORT]);
    const { bids } = JSON.parse(fs.readFileSync(REPORT, 'utf8'));
    return (bids.per_second * bids.accepted) / bids.latency.count;
  } finally {
    for (const node of nodes) await node.kill();
  }
}

const mean = (values) => values.reduce((sum, value) => sum + value) / values.length;

async function measureBids() {
  const kinds = [
    { name: 'plain lots', options: [], released: [], current: [] },
    { name: 'by the rules of a sale', options: ['--sale'], released: [], current: [] },
  ];
  const binaries = { released: process.env.E2E_RELEASED, current: BINARY };
  for (let round = 1; round <= ROUNDS; round += 1) {
    // The builds take turns to go first, since a shared machine's speed drifts.
    const order = round % 2 === 1 ? ['released', 'current'] : ['current', 'released'];
    for (const kind of kinds) {
      for (const build of order) kind[build].push(await acceptedPerSecond(binaries[build], kind.options));
      console.log(`round ${round}, ${kind.name}: ${compare(kind.current.at(-1), kind.released.at(-1))}`);
    }
  }
  for (const { name, current, released } of kinds) {
    console.log(`mean of ${ROUNDS} rounds, ${name}: ${compare(mean(current), mean(released))}`);
  }
}

function compare(current, released) {
  const ratio = (current / released).toFixed(3);
  return `${Math.round(current)} accepted bids a second, ${ratio} of the last release's ${Math.round(released)}`;
}

/** From the request for the page until its button has the amount, with an empty cache. */
async function readyAfter(browser, url) {
  const before = () => {
    new MutationObserver(() => {
      if (/^Bid .*\d/.test(document.querySelector('#bid')?.textContent)) window.readyAt ??= performance.now();
    }).observe(document, { subtree: true, childList: true });
  };
  const page = await open(browser, 'sale-ready', url, { viewport: SIZES.phone, before });
  const milliseconds = await until('the page is ready', () => page.evaluate(() => window.readyAt));
  await page.context().close();
  return milliseconds;
}

async function measurePage(name, times) {
  const node = await startNode('sale-page', { env });
  const browser = await launch();
  const api = '/api/v1/rooms/load/sale/-';
  const description = 'A lot’s description of ordinary length. '.repeat(8);
  const lots = Array.from({ length: 2_000 }, (_, index) => ({
    lot: index + 1,
    title: `Lot ${index + 1}`,
    description,
    ...times,
  }));
  await send(node, 'PUT', `${api}/sale`, { currency: 'EUR' });
  await send(node, 'POST', `${api}/lots`, lots);
  await send(node, 'POST', `${api}/lots/1000/open`);
  const crowd = ['--stream', 'load/sale', '--listeners', '5000', '--chatters', '1', '--hold', '10m'];
  const listeners = new Program('sale-listeners', LOADTEST, ['room', '--server', node.url, ...crowd]);
  try {
    await until('5,000 listeners are connected', () => listeners.log().includes('5000 listeners'), 300_000);
    const all = [];
    for (let visit = 0; visit < VISITS; visit += 1)
      all.push(await readyAfter(browser, `${node.url}/rooms/load/sale/-/sale?name=${visit}`));
    const [median, slowest] = [percentile(all, 0.5), Math.max(...all)].map(Math.round);
    console.log(`a bidder's page, ${name} and 5,000 listeners: ready after ${median} ms, at most ${slowest} ms`);
  } finally {
    await Promise.all([listeners.kill(), browser.close(), node.kill()]);
  }
}

await measureBids();
await measurePage('2,000 lots', {});
await measurePage('2,000 open lots of a timed sale', { opens_at: Date.now(), closes_at: Date.now() + 3_600_000 });
