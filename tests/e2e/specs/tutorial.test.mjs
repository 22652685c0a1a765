// The numbered steps of `docs/tutorial.md`: its commands as they are written, and what it has the reader do in a browser.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { launch, open, waitForFrames } from '../lib/browser.mjs';
import { ROOT } from '../lib/node.mjs';
import { Terminal } from '../lib/terminal.mjs';
import { until } from '../lib/wait.mjs';

const TUTORIAL = fs.readFileSync(path.join(ROOT, 'docs/tutorial.md'), 'utf8');
/** The reader accepts the browser's warning. */
const TRUSTING = { ignoreHTTPSErrors: true };

/** Asks the first, second or third node. */
const api = async (node, route) => (await fetch(`http://127.0.0.${node}:8080/api/v1/${route}`)).json();

/** Step 6. Returns the console, on the page of the cluster. */
async function tourConsole(browser) {
  const page = await open(browser, 'tutorial-console', 'https://127.0.0.1:8443/', TRUSTING);
  const follow = (name) => page.getByRole('link', { name, exact: true }).click();
  await follow('show/final');
  await page.getByRole('heading', { name: 'show/final' }).waitFor();
  await follow('Tokens');
  for (const name of ['studio', 'customer-7']) await page.getByRole('row', { name }).waitFor();
  await follow('Cluster');
  return page;
}

test('the tutorial leads to a protected stream that outlasts a node', async (t) => {
  const terminal = new Terminal('tutorial', TUTORIAL.slice(TUTORIAL.indexOf('\n## 1. ')));
  t.after(() => terminal.close());
  const browser = await launch();
  t.after(() => browser.close());

  // Each `until` stands for the seconds that a reader takes between two blocks.
  await terminal.runThrough('start_node c');
  await until('all nodes vote', async () => {
    const { nodes } = await api(1, 'cluster');
    return nodes.every((node) => node.voter && node.state === 'up');
  });
  await terminal.runThrough('settings set');
  await until('c knows the user', async () => (await api(3, 'settings/auth.users')).total === 1);
  await terminal.runThrough('ffmpeg');
  await until('the stream is live', async () => (await api(1, 'cluster/streams')).streams[0]?.resolution);

  const link = await terminal.runThrough('/play/');
  const player = await open(browser, 'tutorial-player', link, { ...TRUSTING, viewport: { width: 480, height: 400 } });
  await waitForFrames(player, 'whep');
  const consolePage = await tourConsole(browser);

  await terminal.runThrough('kill -9');
  await consolePage.getByRole('row', { name: /^c\b.*\bdown\b/i }).waitFor();
  // More than a player has buffered, so they come from another node.
  await waitForFrames(player, 'whep', { frames: 75 });
  await terminal.runThrough('start_node c');
  assert.deepEqual([...player.failures, ...consolePage.failures], []);

  await browser.close();
  await terminal.runThrough('rm -r');
  assert.deepEqual(terminal.pending, []);
  assert.deepEqual(fs.readdirSync(terminal.folder), []);
  for (const node of [1, 2, 3]) await assert.rejects(api(node, 'node'), /fetch failed/);
});
