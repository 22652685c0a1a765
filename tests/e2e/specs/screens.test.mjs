// Every page at phone and desk size: screenshots in `tests/out`, axe's accessibility rules, the keyboard, and iframes.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { open, read, waitForFrames } from '../lib/browser.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { servePlayers } from '../lib/players.mjs';
import { SIZES, checkScreen } from '../lib/screens.mjs';
import { until } from '../lib/wait.mjs';

const allowed = await servePlayers();
const other = await servePlayers();
const fixture = useFixture('screens', {
  fullScale: true,
  command: 'demo',
  env: { HEADWATER_PLAY__FRAME_ANCESTORS: allowed.url },
});
after(() => [allowed, other].forEach((site) => site.stop()));

const PAGES = [
  ['overview', '/', (page) => page.locator('.thumbnail img[src]').waitFor()],
  ['play', '/play/demo', (page) => waitForFrames(page, 'whep')],
  ['compare', '/play/demo?compare=1', (page) => waitForFrames(page, 'hls')],
  ['waiting', '/play/later', (page) => page.getByText('Waiting for the stream').waitFor()],
  ['embed', '/embed/demo?muted=1', (page) => page.getByRole('button', { name: 'Turn audio on' }).waitFor()],
  ['publish', '/publish/studio', (page) => page.getByRole('button', { name: 'Go live' }).waitFor()],
];

test('every page fits its screen and is accessible', async () => {
  for (const [name, route, isReady] of PAGES) {
    const page = await fixture.open(name, route, { viewport: SIZES.desk });
    await isReady(page);
    await checkScreen(page, name);
    await page.context().close();
  }
});

test('the player works by keyboard', async () => {
  const page = await fixture.open('keys', '/play/demo');
  await waitForFrames(page, 'whep');
  const isMuted = () => page.evaluate(() => window.playerOf('whep').video.muted);
  assert.equal(await isMuted(), false, 'it has audio where the browser allows that');
  await page.getByRole('link', { name: 'Publish' }).focus();
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await until('it is paused', async () => (await read(page, 'whep')).phase === 'paused');
  await page.locator('.held').waitFor();
  await page.keyboard.press('k');
  await waitForFrames(page, 'whep');
  await page.keyboard.press('Tab');
  await page.keyboard.press('Space');
  assert.equal(await isMuted(), true);
  await page.keyboard.press('f');
  await until('it fills the screen', () =>
    page.evaluate(() => document.fullscreenElement?.localName === 'headwater-player'),
  );
  await page.context().close();
});

test('only the configured sites may embed the player', async () => {
  // The player shows no latency below 10 ms, which loopback reaches without a target.
  const address = `${fixture.node.url}/embed/demo?target-latency=300ms`;
  const html = `<iframe src="${address}" width="640" allow="autoplay; fullscreen"></iframe>`;
  const page = await open(fixture.browser, 'screens-iframe', `${allowed.url}/site?${new URLSearchParams({ html })}`);
  await page.frameLocator('iframe').getByText('Latency').waitFor();
  await page.context().close();
  const foreign = await open(fixture.browser, 'screens-foreign', `${other.url}/site?${new URLSearchParams({ html })}`);
  await until('the browser shows its error page instead', () => foreign.frames()[1]?.url().startsWith('chrome-error:'));
  await foreign.context().close();
});
