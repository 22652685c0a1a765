// Fresh tokens for players and rooms, which must disturb nothing, and an operator's token.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { waitForFrames } from '../lib/browser.mjs';
import { moreFrames, openCustomer, untilElement } from '../lib/customer.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { startNode } from '../lib/node.mjs';
import { scratchFolder, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'paid/show';
const TOKEN_S = 8;
const fixture = useFixture('renewal', {
  env: {
    ...KEYS,
    HEADWATER_AUTH__USERS:
      '[{name="ops",password="a password",admin=true},{name="desk",password="a password",api=true}]',
    HEADWATER_RECORD: `[{streams="**",to="${scratchFolder()}"}]`,
  },
});

let encoder;
async function publish() {
  const stream = `${STREAM}?token=${sign({ publish: [STREAM] })}`;
  encoder ??= fixture.keep(publishRtmp('renewal-encoder', fixture.node, stream, { size: '320x180', rate: 15 }));
  await fixture.node.live(STREAM);
}

/** Players with these attributes by their ids, and a room, all with the page's `getToken`. */
function shop(t, name, players, token, { before, node = fixture.node } = {}) {
  const src = `${node.url}/${STREAM}`;
  const tags = Object.entries(players).map(
    ([id, more]) => `<headwater-player id="${id}" src="${src}" autoplay muted ${more}></headwater-player>`,
  );
  const script = `<script>for (const player of document.querySelectorAll('headwater-player')) player.token = getToken</script>
    <script type="module">
      import { Room } from '${fixture.node.url}/sdk/headwater.js';
      window.room = new Room({ src: '${src}', token: getToken });
      window.roomErrors = [];
      room.addEventListener('error', ({ detail }) => roomErrors.push(detail.code));
      window.roomStates = [];
      room.addEventListener('state', ({ detail }) => roomStates.push(detail.state));
    </script>`;
  return openCustomer(t, fixture, `renewal-${name}`, tags.join('') + script, { token, before });
}

const plays = (page, id) => untilElement(page, id, 'plays', ({ state }) => state === 'playing');
const claims = (sub, more = {}) => ({ play: [STREAM], room: ['chat'], sub, ...more });

test('WebRTC, HTTP, the past and the room go on across several tokens, each in its one session', async (t) => {
  await publish();
  const ids = { webrtc: 'protocol="webrtc"', http: 'protocol="http"', past: '' };
  let failures = 0;
  const page = await shop(t, 'smooth', ids, () => {
    if (failures > 0 && (failures -= 1) >= 0) throw new Error('down');
    return sign(claims('ann'), TOKEN_S);
  });
  // With `max_sessions`, a renewal must not count as a second session.
  let issued = 0;
  const limitedToken = () => sign(claims('dee', { max_sessions: 1, jti: `${(issued += 1)}` }), TOKEN_S);
  const limited = await shop(t, 'limited', { http: 'protocol="http"' }, limitedToken);
  await untilElement(page, 'past', 'has a past', ({ seekable }) => seekable?.end - seekable?.start > 10_000);
  await page.locator('#past').evaluate((player) => player.seek(0));
  await untilElement(
    page,
    'past',
    'plays it',
    ({ state, live, stats }) => state === 'playing' && !live && stats.protocol === 'http',
  );
  failures = 1;
  const end = Date.now() + 2 * TOKEN_S * 1000;
  await until('two tokens have expired', () => Date.now() > end, 60_000);
  for (const id of Object.keys(ids)) {
    await moreFrames(page, id);
    assert.equal((await plays(page, id)).stats.reconnects, 0, id);
  }
  await moreFrames(limited, 'http');
  assert.equal((await plays(limited, 'http')).stats.reconnects, 0, 'with max_sessions');
  await until('its room is open', () => limited.evaluate(() => window.room.state === 'open'));
  assert.equal(await page.evaluate(async () => (await window.room.chat('still here')).accepted), true);
  assert.deepEqual(await page.evaluate(() => window.roomStates), ['open']);

  await page.evaluate((token) => (window.room.token = token), sign(claims('bob')));
  await until('another subject gets a new connection', () => page.evaluate(() => window.room.client.subject === 'bob'));
  assert.deepEqual([...page.failures, ...limited.failures], []);
});

test('sessions outlast an outage of the operator’s webhook, and renewals and newcomers succeed after it', async (t) => {
  let isDown = false;
  const webhook = await serve(() => (isDown ? { status: 503 } : { body: '{"subject": "ann", "expires_in": 250}' }));
  t.after(webhook.stop);
  const node = await startNode('renewal-webhook', { env: { HEADWATER_AUTH__WEBHOOK: webhook.url } });
  const source = publishRtmp('renewal-webhook-encoder', node, `${STREAM}?token=a`, { size: '320x180', rate: 15 });
  t.after(() => Promise.all([source.kill(), node.kill()]));
  await node.live(STREAM);
  const noteRenewals = () => {
    const { send } = WebSocket.prototype;
    window.renewals = [];
    WebSocket.prototype.send = function (text) {
      const { id, kind } = JSON.parse(text);
      if (kind === 'token')
        this.addEventListener('message', ({ data }) => data.includes(id) && window.renewals.push(JSON.parse(data)));
      send.call(this, text);
    };
  };
  const ids = { webrtc: 'protocol="webrtc"', http: 'protocol="http"' };
  const page = await shop(t, 'webhook', ids, () => 'first', { node, before: noteRenewals });
  for (const id of Object.keys(ids)) await plays(page, id);
  const statuses = {};
  page.on('response', (response) => {
    const [, protocol] = /\/(whep|hls)\/.*(\/token|token=second)$/.exec(response.url()) ?? [];
    if (protocol === 'hls' || (protocol && response.request().method() === 'POST'))
      statuses[protocol] = response.status();
  });
  const answered = (wanted) => async () => {
    const room = await page.evaluate(() => window.renewals.at(-1));
    assert.deepEqual({ ...statuses, room: room?.reason ?? room?.accepted }, wanted);
    return true;
  };
  isDown = true;
  await page.evaluate(() => {
    for (const client of [window.room, ...document.querySelectorAll('headwater-player')]) client.token = 'second';
  });
  await until('each renewal has failed', answered({ whep: 503, hls: 403, room: 'unavailable' }));
  const newcomer = await shop(t, 'newcomer', { player: '' }, () => 'third', { node });
  await newcomer.evaluate((src) => {
    const publisher = Object.assign(document.createElement('headwater-publisher'), {
      id: 'guest',
      src,
      token: 'third',
    });
    publisher.setAttribute('camera', 'none');
    document.body.append(publisher);
    publisher.start();
  }, `${node.url}/guest`);
  for (const id of ['#player', '#guest'])
    await newcomer.locator(id).getByText('Your access cannot be checked').waitFor();
  await until('the room says so too', () => newcomer.evaluate(() => window.roomErrors.length > 0));
  isDown = false;
  await plays(newcomer, 'player');
  await untilElement(newcomer, 'guest', 'is live', ({ state }) => state === 'live');
  await until('the newcomer’s room is open', () => newcomer.evaluate(() => window.room.state === 'open'));
  assert.deepEqual(await newcomer.evaluate(() => window.roomErrors), ['access-unavailable']);
  await until('each has succeeded', answered({ whep: 204, hls: 200, room: true }), 40_000);
  for (const id of Object.keys(ids)) assert.equal((await plays(page, id)).stats.reconnects, 0, id);
  assert.deepEqual(await page.evaluate(() => window.roomStates), ['open']);
});

/** Signs in on the overview, as from another machine, and follows *Play*. */
async function playAs(t, user) {
  await publish();
  const page = await fixture.open(user, '/', { extraHTTPHeaders: { 'x-forwarded-for': '192.0.2.7' } });
  t.after(() => page.context().close());
  await page.locator('#user').fill(user);
  await page.locator('#password').fill('a password');
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'Play', exact: true }).click();
  await page.waitForFunction(() => window.headwater?.page === 'play');
  return page;
}

test('an operator who has signed in on the overview watches a protected stream', async (t) => {
  const page = await playAs(t, 'ops');
  await waitForFrames(page, 'whep', { frames: 10 });
  assert.equal(new URL(page.url()).search, '');
  assert.ok(await page.getByLabel('Enter your token').isHidden());
});

test('one who may only read the API gets no operator’s token, and is asked for a viewer’s', async (t) => {
  const page = await playAs(t, 'desk');
  await page.getByText('This stream needs a token.').waitFor();
  await page.getByLabel('Enter your token').fill(sign({ play: [STREAM] }));
  await page.keyboard.press('Enter');
  await waitForFrames(page, 'whep', { frames: 10 });
  assert.deepEqual(page.failures, []);
});
