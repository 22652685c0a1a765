// dash.js and Shaka play the DASH manifest with their defaults, with a token, and across a change of publisher.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { after, before, test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { downloadText } from '../lib/services.mjs';
import { formatStart, summary } from '../lib/starts.mjs';
import { until } from '../lib/wait.mjs';

const SECRET = 'a-secret-that-only-this-test-uses-0123456789';
const PLAYERS = ['dash.js', 'shaka'];
/** Longer than two segments, so that the players must have followed the manifest's updates. */
const FRAMES = 150;

const fixture = useFixture('dash', {
  env: { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]`, HEADWATER_AUTH__RULES: '[{streams="**",publish="anyone"}]' },
});
let players;
before(async () => {
  players = await servePlayers();
});
after(() => players?.stop());

function token(claims) {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const signed = `${encode({ alg: 'HS256' })}.${encode({ ...claims, exp: Math.ceil(Date.now() / 1000) + 3600 })}`;
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
}

/** Waits until the page has decoded further video of this size, and further audio. */
async function assertPlays(page, player, size) {
  const counts = () => page.evaluate(() => window.counts());
  await until(`${player} shows ${size}`, async () => (await counts()).size === size, 60_000);
  const first = await counts();
  await until(
    `${player} goes on`,
    async () => {
      const now = await counts();
      return now.video >= first.video + FRAMES && now.audio > first.audio;
    },
    60_000,
  );
}

test('DASH players start with a token, and continue when the publisher returns with another size', async () => {
  const stream = 'live/dash';
  const publish = (size) => fixture.keep(publishRtmp(`dash-${size}`, fixture.node, stream, { size, clock: true }));
  const encoder = publish('640x360');
  await fixture.node.live(stream);
  const pages = await Promise.all(
    PLAYERS.map(async (player) => {
      const page = await openPlayer(fixture.browser, players, player);
      const urls = [];
      page.on('request', (request) => urls.push(request.url()));
      const url = `${fixture.node.url}/dash/${stream}/manifest.mpd?token=${token({ play: [stream], sub: player, max_sessions: 1 })}`;
      await page.evaluate((given) => window.play(...given), [player, url]);
      await assertPlays(page, player, '640x360');
      console.log(formatStart(player, 'ffmpeg', summary(await page.evaluate(() => window.report())), 0));
      return { player, page, urls };
    }),
  );
  await encoder.kill();
  publish('480x270');
  await Promise.all(
    pages.map(async ({ player, page, urls }) => {
      await assertPlays(page, player, '480x270');
      console.log(formatStart(player, 'ffmpeg, twice', summary(await page.evaluate(() => window.report())), 0));
      const remote = urls.filter((url) => url.startsWith('http') && !url.startsWith(players.url));
      assert.deepEqual(
        remote.filter((url) => !url.startsWith(fixture.node.url)),
        [],
        'no request to a third party',
      );
      assert.equal(remote.filter((url) => url.includes('token=')).length, 1, 'the pass replaces the token');
      await page.context().close();
    }),
  );
});

test('DASH players go on when a publisher has caught up with its backlog, and the start time stays', async () => {
  const stream = 'live/backlog';
  // The first 9 s are sent in 6 s.
  const pace = `setpts='max(T/1.5,T-3)/TB',realtime,setpts=N/30/TB`;
  const args = `-nostdin -f lavfi -i testsrc2=s=320x180:r=30,settb=1/90000,${pace} -f lavfi -i sine=r=48000 -r 30 -g 60 -c:v libx264
    -preset ultrafast -tune zerolatency -c:a aac -f flv rtmp://127.0.0.1:${fixture.node.ports.rtmp}/${stream}`;
  const pages = await Promise.all(PLAYERS.map((player) => openPlayer(fixture.browser, players, player)));
  fixture.keep(new Program('dash-backlog', 'ffmpeg', args.split(/\s+/)));
  const url = `${fixture.node.url}/dash/${stream}/manifest.mpd?token=${token({ play: [stream] })}`;
  const [startTime] = /availabilityStartTime=".*?"/.exec(await until('a manifest', () => downloadText(url)));
  await Promise.all(
    pages.map(async (page, at) => {
      await page.evaluate((given) => window.play(...given), [PLAYERS[at], url]);
      await until(
        `${PLAYERS[at]} has passed the backlog`,
        () => page.evaluate(() => window.report().time > 12),
        60_000,
      );
      await assertPlays(page, PLAYERS[at], '320x180');
      console.log(formatStart(PLAYERS[at], 'backlog', summary(await page.evaluate(() => window.report())), 0));
      await page.context().close();
    }),
  );
  const manifest = await downloadText(url);
  assert.ok(manifest.includes(startTime), manifest);
});
