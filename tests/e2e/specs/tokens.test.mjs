// The built-in pages on a node with access control: tokens in their address, the overview's sign-in, and HTTP/3.
import assert from 'node:assert/strict';
import path from 'node:path';
import { test } from 'node:test';
import { launch, open, read, waitForFrames } from '../lib/browser.mjs';
import { certificateFor } from '../lib/certificate.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { ports } from '../lib/node.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { OUT, until } from '../lib/wait.mjs';

const STREAM = 'paid/show';
const PASSWORD = 'pässword: ✓';
const PLAYERS = ['whep', 'hls'];
/** The node's own machine needs no sign-in, unless it is behind a proxy. */
const REMOTE = { extraHTTPHeaders: { 'x-forwarded-for': '192.0.2.7' } };

const viewerToken = (seconds) => sign({ play: [STREAM] }, seconds);

const tls = certificateFor('127.0.0.1');
const tlsHost = `127.0.0.1:${await ports()}`;

const fixture = useFixture('tokens', {
  fullScale: true,
  env: {
    ...KEYS,
    HEADWATER_AUTH__USERS: `[{name="ops",password="${PASSWORD}",admin=true}]`,
    HEADWATER_HTTP__TLS__LISTEN: tlsHost,
    ...tls.env,
    HEADWATER_HTTP__TLS__HTTP3: 'true',
  },
});

let publishing;
/** Publishes the stream that all tests share, once. */
function publish() {
  const query = { token: sign({ publish: [STREAM] }), width: '320', height: '180', bitrate: '300000' };
  publishing ??= publishPattern(fixture, STREAM, query);
  return publishing;
}

const bothPlay = (page) => Promise.all(PLAYERS.map((which) => waitForFrames(page, which, { frames: 10 })));

/** Waits until a player or the publisher has given up, and checks its code, message and reason. */
async function assertFails(page, which, message) {
  await until(`${which} gives up`, async () => (await read(page, which)).phase === 'failed');
  const { code, message: shown, reason } = await read(page, which);
  assert.match(`${code}: ${shown} ${reason}`, message);
}

/** The page's finished requests whose URL contains `part`. */
function requestsOf(page, part) {
  return page.evaluate(
    (text) =>
      performance
        .getEntriesByType('resource')
        .filter(({ name }) => name.includes(text))
        .map(({ name, nextHopProtocol, responseStatus }) => ({ name, nextHopProtocol, responseStatus })),
    part,
  );
}

const screenshot = (page, name) => page.screenshot({ path: path.join(OUT, `tokens-${name}.png`), fullPage: true });

async function close(page) {
  assert.deepEqual(page.failures, []);
  await page.context().close();
}

test('pages publish and play with the token in their address, and media requests do not carry it', async () => {
  const publisher = await publish();
  const token = viewerToken();
  const page = await fixture.open('play', `/play/${STREAM}?compare=1&jwt=${token}`);
  await bothPlay(page);
  for (const one of [publisher, page]) {
    assert.equal((await requestsOf(one, '/-/status'))[0]?.responseStatus, 200);
    assert.deepEqual(await requestsOf(one, '/api/'), []);
  }
  const media = await requestsOf(page, `/hls/${STREAM}/-/~`);
  assert.ok(
    media.some(({ name }) => name.includes('.m4s')),
    'media lies below a pass',
  );
  assert.deepEqual(
    media.filter(({ name }) => name.includes(token)),
    [],
  );
  await close(page);
});

test('without the right token, the pages say why, and the player asks for one', async () => {
  await publish();
  const page = await fixture.open('refused', `/play/${STREAM}?compare=1`);
  for (const which of PLAYERS) await assertFails(page, which, /^token-required: This stream needs a token/);
  await checkScreen(page, 'token');
  await page.getByLabel('Enter your token').fill(viewerToken());
  await page.keyboard.press('Enter');
  await bothPlay(page);
  await page.goto(`${fixture.node.url}/play/other?compare=1&token=${viewerToken()}`);
  for (const which of PLAYERS) await assertFails(page, which, /^not-allowed: /);
  await page.goto(`${fixture.node.url}/play/${STREAM}?compare=1&token=${viewerToken(-3600)}`);
  for (const which of PLAYERS) await assertFails(page, which, /^token-expired: /);
  await screenshot(page, 'expired');
  await page.goto(`${fixture.node.url}/publish/other?source=pattern&autostart=1&width=320&height=180`);
  await assertFails(page, 'publisher', /needs a token/);
  await close(page);
});

test('an operator signs in to the overview from elsewhere', async () => {
  await publish();
  const page = await fixture.open('overview', '/', REMOTE);
  const signIn = page.getByRole('button', { name: 'Sign in' });
  const card = page.locator('.stream', { hasText: STREAM });
  await signIn.waitFor();
  await screenshot(page, 'sign-in');
  await page.setViewportSize({ width: 360, height: 740 });
  await page.locator('#user').fill('ops');
  await page.locator('#password').fill('wrong');
  await signIn.click();
  await page.getByRole('alert').getByText('wrong user or password').waitFor();
  await screenshot(page, 'sign-in-phone');
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));

  await page.locator('#password').fill(PASSWORD);
  await signIn.click();
  await card.waitFor();
  await page.reload();
  await card.waitFor();
  await screenshot(page, 'signed-in-phone');
  await page.getByRole('button', { name: 'Sign out' }).click();
  await signIn.waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);

  await page.goto(`${fixture.node.url}/?token=${viewerToken()}`);
  await page.getByRole('alert').getByText('Access denied').waitFor();
  await page.goto(`${fixture.node.url}/?token=${sign({ admin: true })}`);
  await card.waitFor();
  assert.equal(await page.evaluate(() => window.location.search), '');
  assert.equal(await page.locator('a[href*="?"]').count(), 0, 'no link carries credentials');
  await close(page);
});

test('LL-HLS plays over HTTP/3', async (t) => {
  await publish();
  const browser = await launch({ quic: tlsHost, spki: tls.spki });
  t.after(() => browser.close());
  const page = await open(browser, 'tokens-h3', `https://${tlsHost}/play/${STREAM}?whep=0&token=${viewerToken()}`);
  await waitForFrames(page, 'hls', { frames: 10 });
  const media = (await requestsOf(page, '.m4s')).filter(({ responseStatus }) => responseStatus === 200);
  assert.deepEqual([...new Set(media.map(({ nextHopProtocol }) => nextHopProtocol))], ['h3']);
  await close(page);
});
