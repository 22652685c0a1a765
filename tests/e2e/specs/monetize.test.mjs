// Ad breaks from SCTE-35 and the API, the slate, and the paywall of `examples/paywall`. The ad server is a stand-in, and
// so is the payment provider, whose signed event the test sends.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { launch, open, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { eventOf, openSite } from '../lib/library.mjs';
import { ROOT, ports, startNode } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { download, downloadText, ffmpeg, python, scratchFolder, send, serve } from '../lib/services.mjs';
import { addCues } from '../lib/splice.mjs';
import { report, until } from '../lib/wait.mjs';

const PREVIEW_SECONDS = STRICT ? 30 : 8;
const SMALL = { size: '320x180', gop: 30, more: ['-b:v', '300k'] };
const X264 = '-c:v libx264 -preset ultrafast -tune zerolatency -pix_fmt yuv420p -c:a aac -ar 48000 -ac 2';
const fixture = { vast: null };
const folder = scratchFolder();

function answerAds({ url }) {
  const at = fixture.ads.url;
  const track = (event) => `<Tracking event="${event}">${at}/seen/${event}</Tracking>`;
  if (url.startsWith('/vast')) {
    return (
      fixture.vast?.() ?? {
        body: `<VAST version="4.2"><Ad><Wrapper><Impression>${at}/seen/wrapper</Impression><VASTAdTagURI>${at}/inline</VASTAdTagURI></Wrapper></Ad></VAST>`,
      }
    );
  }
  if (url === '/inline') {
    return {
      body: `<VAST version="4.2"><Ad><InLine><Impression>${at}/seen/impression</Impression><Error>${at}/seen/error-[ERRORCODE]</Error><Creatives><Creative><Linear><Duration>00:00:04</Duration>
      <TrackingEvents>${['start', 'midpoint', 'complete'].map(track).join('')}</TrackingEvents><VideoClicks><ClickThrough>${at}/shop</ClickThrough><ClickTracking>${at}/seen/click</ClickTracking></VideoClicks>
      <MediaFiles><MediaFile type="application/x-mpegURL">${at}/ad.m3u8</MediaFile><MediaFile type="video/mp4">${at}/ad.mp4</MediaFile></MediaFiles>
      </Linear></Creative></Creatives></InLine></Ad></VAST>`,
    };
  }
  const file = folder + url.split('?')[0];
  return fs.existsSync(file) ? { type: 'application/octet-stream', body: fs.readFileSync(file) } : {};
}

before(async () => {
  ffmpeg(
    `-f lavfi -i smptebars=size=256x144:rate=30 -f lavfi -i sine -t 4 -g 30 ${X264} -movflags +faststart ${folder}/ad.mp4`,
  );
  ffmpeg(
    `-i ${folder}/ad.mp4 -c copy -hls_time 1 -hls_playlist_type vod ${folder}/ad.m3u8 -frames:v 1 ${folder}/slate.png`,
  );
  [fixture.browser, fixture.players, fixture.ads] = await Promise.all([launch(), servePlayers(), serve(answerAds)]);
  const { url } = fixture.ads;
  fixture.origin = await startNode('ads-origin', {
    env: {
      HEADWATER_ADS: `[{streams="ads/*",vast="${url}/vast?for=[STREAM]&max=[BREAKMAXDURATION]",slate="${url}/slate.png"}]`,
    },
  });
  fixture.node = await startNode('ads-relay', { join: fixture.origin, relay: true });
});
after(async () => {
  await fixture.browser?.close();
  for (const server of [fixture.players, fixture.ads]) server?.stop();
  for (const node of [fixture.node, fixture.origin]) await node?.kill();
});

test('SCTE-35 arrives at a relay as date ranges and events, on its frame', async (t) => {
  // Frames 217 and 292 are keyframes out of turn, as an encoder makes them at splice points.
  ffmpeg(
    `-f lavfi -i testsrc2=size=320x180:rate=30 -f lavfi -i sine -t 16 ${X264} -b:v 300k -g 60 -force_key_frames expr:eq(n,217)+eq(n,292) -muxrate 700k ${folder}/plain.ts`,
  );
  const times = ffmpeg(`-copyts -i ${folder}/plain.ts -map 0:v -c copy -f framecrc -`)
    .split('\n')
    .filter((line) => /^0,/.test(line))
    .map((line) => Number(line.split(',')[2]));
  const [out, back] = [
    [217, 'True'],
    [292, 'False'],
  ].map(([frame, isOut]) =>
    Buffer.from(
      python(`
from threefive import Cue, SpliceInsert
cue, insert = Cue(), SpliceInsert()
vars(insert).update(splice_event_id=77, splice_event_cancel_indicator=False, out_of_network_indicator=${isOut}, program_splice_flag=True,
  duration_flag=${isOut}, splice_immediate_flag=False, event_id_compliance_flag=True, time_specified_flag=True, pts_time=${times[frame] / 90_000},
  break_auto_return=True, break_duration=30.0, unique_program_id=1, avail_num=0, avails_expected=0)
cue.command = insert
print(cue.encode())`),
      'base64',
    ),
  );
  const broken = Buffer.from(out).fill(0, 20, 24);
  fs.writeFileSync(
    `${folder}/cues.ts`,
    addCues(fs.readFileSync(`${folder}/plain.ts`), [
      [0.15, broken],
      [0.2, out],
      [0.3, out],
      [0.4, back],
    ]),
  );
  const target = (stream) => `srt://127.0.0.1:${fixture.origin.ports.srt}?streamid=publish:${stream}`;
  const encoders = [
    // As it is, and as ffmpeg passes it on.
    new Program(
      'cues-sections',
      'gst-launch-1.0',
      `-q filesrc location=${folder}/cues.ts ! tsparse set-timestamps=true alignment=7 ! srtsink uri=${target('cues/sections')}`.split(
        ' ',
      ),
    ),
    new Program(
      'cues-ffmpeg',
      'ffmpeg',
      `-nostdin -re -copyts -i ${folder}/cues.ts -map 0 -c copy -muxdelay 0 -max_interleave_delta 100000 -f mpegts ${target('cues/ffmpeg')}`.split(
        ' ',
      ),
    ),
  ];
  t.after(() => Promise.all(encoders.map((one) => one.kill())));
  await Promise.all(
    ['cues/sections', 'cues/ffmpeg'].map(async (stream) => {
      const playlist = await until(`the break of ${stream} is over`, async () => {
        const text = await downloadText(`${fixture.node.url}/hls/${stream}/-/video/index.m3u8`);
        return /#EXTINF:0\.5[^]*SCTE35-IN/.test(text) && text;
      });
      const ranges = [
        ...playlist.matchAll(/DATERANGE:ID="([^"]+)",START-DATE="([^"]+)",[A-Z-]+=([\d.]+),SCTE35-\w+=0x(\w+)/g),
      ];
      assert.deepEqual(
        ranges.map(([, id, , seconds, hex]) => [id, Number(seconds).toFixed(3), hex.toLowerCase()]),
        [
          [ranges[0][1], '30.000', out.toString('hex')],
          [ranges[0][1], '2.500', back.toString('hex')],
        ],
      );
      // The segment before the splice has 37 frames.
      const [, date] = /#EXTINF:1\.233\d+,\n.*\n#EXT-X-PROGRAM-DATE-TIME:(.*)\n.*SCTE35-OUT.*\n#EXT-X-CUE-OUT:/.exec(
        playlist,
      );
      assert.ok(Math.abs(Date.parse(date) - Date.parse(ranges[0][2])) <= 1, `${date} and ${ranges[0][2]}`);
      const manifest = await downloadText(`${fixture.node.url}/dash/${stream}/manifest.mpd`);
      assert.ok(manifest.includes(`<Binary>${out.toString('base64')}</Binary>`), manifest);
    }),
  );
  assert.match((await fixture.origin.api('/api/v1/streams/cues/sections')).warnings.join(), /SCTE-35 cue was ignored/);
});

test('hls.js and the library play a break’s ad, and return to the live edge', async (t) => {
  const { origin, node, ads } = fixture;
  const library = await openSite(fixture, 'ads', { src: `${node.url}/ads/show` });
  t.after(() => library.context().close());
  const slate = library.locator('img.held');
  await slate.waitFor();
  const encoder = publishRtmp('ads-show', origin, 'ads/show', SMALL);
  t.after(() => encoder.kill());
  await waitForFrames(library, 'whep');
  assert.equal(await slate.count(), 0);
  await until(
    'three segments',
    async () => (await downloadText(`${node.url}/hls/ads/show/-/video/index.m3u8`)).split('#EXTINF').length > 3,
  );
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  t.after(() => page.context().close());
  await page.evaluate((url) => window.play('hls.js', url), `${node.url}/hls/ads/show/index.m3u8`);
  const behind = () => page.evaluate(() => Date.now() - window.hls.playingDate);
  await until('hls.js plays', () => page.evaluate(() => window.counts().video > 30));
  const before = await behind();

  await library.evaluate(() => {
    const { element } = window.playerOf();
    document.addEventListener('click', (event) => event.preventDefault());
    element.addEventListener(
      'ad',
      ({ detail }) => detail.event === 'midpoint' && element.shadowRoot.querySelector('.advert').click(),
    );
  });
  const route = '/api/v1/streams/ads/show/-/interstitials';
  const added = await (await send(origin, 'POST', route, { duration: '5s' })).json();
  assert.equal(added.ads.length, 1);
  assert.equal(ads.requests.find(({ url }) => url.startsWith('/vast')).url, '/vast?for=ads%2Fshow&max=5');
  assert.equal((await send(origin, 'POST', route, { duration: '5s', url: `${ads.url}/ad.m3u8` })).status, 409);
  await eventOf(library, 'ad', { event: 'firstQuartile' });
  await library.screenshot({ path: `${ROOT}/tests/out/ad.png` });
  await eventOf(library, 'ad', { event: 'end' });
  const widths = () =>
    page.evaluate(() =>
      window.seen.sizes.map(([width]) => width).filter((width, at, all) => width && width !== all[at - 1]),
    );
  await until('hls.js has shown the ad and the stream', async () => (await widths()).join() === '320,256,320');
  const frames = await page.evaluate(() => window.seen.frames.length);
  await until('hls.js goes on', () => page.evaluate((known) => window.seen.frames.length > known + 45, frames));
  const figures = {
    before,
    after: await behind(),
    library: await library.evaluate(() => window.playerOf().player.stats),
  };
  report('ad-break', figures);
  assert.equal(figures.library.reconnects, 0);
  if (STRICT) assert.ok(figures.after < before + 1000, `${figures.after} ms behind`);
  assert.deepEqual(
    ads.requests
      .filter(({ url }) => url.startsWith('/seen/'))
      .map(({ url }) => url.slice(6))
      .sort(),
    ['click', 'complete', 'impression', 'midpoint', 'start', 'wrapper'],
  );

  // A slow or broken ad server leaves a break without ads.
  for (const vast of [() => new Promise(() => {}), () => ({ body: '<html>' }), () => ({ status: 500 })]) {
    fixture.vast = vast;
    const empty = await (await send(origin, 'POST', route, { duration: '5s', start: Date.now() + 60_000 })).json();
    assert.deepEqual(empty.ads, []);
    assert.equal((await send(origin, 'DELETE', `${route}/${empty.id}`)).status, 204);
  }
  assert.equal((await origin.api(route)).breaks.length, 1);

  fixture.vast = () => ({ body: answerAds({ url: '/inline' }).body.replace('ad.mp4', 'missing.mp4') });
  await send(origin, 'POST', route, { duration: '5s' });
  await until('a file that does not load is reported', () => ads.requests.some(({ url }) => url === '/seen/error-401'));
});

/** Runs in the page. It plays at a click, and logs its ads: a test that looked into the page would be a gesture too. */
async function playAtClick(node) {
  const { Player } = await import(`${node}/sdk/headwater.js`);
  const player = new Player(document.querySelector('video'), { src: `${node}/ads/gesture` });
  const note = (event) => console.log(event, (player.ad ?? player).video.muted ? 'muted' : 'audible');
  player.addEventListener('ad', ({ detail }) => note(detail.event));
  setInterval(() => player.state === 'playing' && !navigator.userActivation.isActive && note('idle'), 200);
  document.querySelector('button').onclick = () => player.play();
  document.querySelector('button').disabled = false;
}

test('ads have audio in a browser that wants a gesture for each element, and play without if it refuses', async (t) => {
  const { origin, node, ads, players } = fixture;
  const browser = await launch({ flags: ['--autoplay-policy=user-gesture-required'] });
  const encoder = publishRtmp('ads-gesture', origin, 'ads/gesture', SMALL);
  t.after(() => Promise.all([browser.close(), encoder.kill()]));
  await origin.live('ads/gesture');
  const html = `<video></video><button disabled>Play</button><script>(${playAtClick})('${node.url}')</script>`;
  // The second browser takes `load` for no leave to play.
  const logs = await Promise.all(
    ['', 'HTMLMediaElement.prototype.load = () => {}'].map(async (script, at) => {
      const url = `${players.url}/site?${new URLSearchParams({ html })}`;
      const page = await open(browser, `ads-gesture-${at}`, url, { before: script });
      const log = [];
      page.on('console', (message) => log.push(message.text()));
      await page.click('button');
      await until('the gesture is over', () => log.includes('idle audible'));
      return log;
    }),
  );
  const body = { duration: '4s', start: Date.now() + 1000, mp4: `${ads.url}/ad.mp4` };
  await send(origin, 'POST', '/api/v1/streams/ads/gesture/-/interstitials', body);
  await until('the ads have ended', () => logs.every((log) => log.some((line) => line.startsWith('end'))));
  assert.deepEqual(
    logs.map((log) => log.filter((line) => /^(impression|end|error) /.test(line)).join()),
    ['impression audible,end audible', 'impression muted,end audible'],
  );
});

test('a product is shown beside the video', async (t) => {
  const { origin, node } = fixture;
  const route = '/api/v1/rooms/shop/show/-/product';
  assert.equal((await send(origin, 'PUT', route, { title: 'Lamp', url: 'javascript:alert(1)' })).status, 400);
  await send(origin, 'PUT', route, {
    title: 'Desk lamp <b>',
    price: 4950,
    currency: 'EUR',
    url: `${fixture.ads.url}/shop`,
    image: `${fixture.ads.url}/slate.png`,
  });
  const page = await open(fixture.browser, 'product', `${node.url}/examples/watch/shop/show`);
  t.after(() => page.context().close());
  await page.getByRole('link', { name: 'Buy Desk lamp <b>' }).waitFor();
  assert.match(await page.textContent('#product'), /49\.50/);
  await page.screenshot({ path: `${ROOT}/tests/out/product.png` });
  await send(origin, 'DELETE', route);
  await page.locator('#product').waitFor({ state: 'hidden' });
});

test('a preview ends on time by WebRTC and by HTTP, and goes on after payment', async (t) => {
  const shop = `http://127.0.0.1:${await ports()}`;
  const node = await startNode('paywall', { env: { HEADWATER_AUTH__WEBHOOK: `${shop}/auth` } });
  const server = new Program('paywall-example', process.execPath, [`${ROOT}/examples/paywall/server.mjs`], {
    PORT: new URL(shop).port,
    STREAM_URL: `${node.url}/paid/show`,
    PREVIEW_SECONDS,
    PAYMENT_LINK: `${shop}/pay`,
    STRIPE_WEBHOOK_SECRET: 'whsec_test',
    PUBLISH_TOKEN: 'studio',
  });
  t.after(() => Promise.all([server.kill(), node.kill()]));
  await until('the example serves', () => download(shop));
  const encoder = publishRtmp('paywall-show', node, 'paid/show?token=studio', SMALL);
  t.after(() => encoder.kill());
  await node.live('paid/show');
  const pay = (viewer, secret) => {
    const time = Math.floor(Date.now() / 1000);
    const body = JSON.stringify({
      type: 'checkout.session.completed',
      data: { object: { client_reference_id: viewer, payment_status: 'paid' } },
    });
    return fetch(`${shop}/stripe`, {
      method: 'POST',
      body,
      headers: {
        'stripe-signature': `t=${time},v1=${createHmac('sha256', secret).update(`${time}.${body}`).digest('hex')}`,
      },
    });
  };
  await Promise.all(
    ['webrtc', 'http'].map(async (protocol) => {
      const [, token] = /token="([^"]+)"/.exec(await downloadText(shop));
      const began = Date.now();
      const [pass] = /-\/~[^/]+/.exec(
        await until('a playlist', () => downloadText(`${node.url}/hls/paid/show/index.m3u8?token=${token}`)),
      );
      const page = await openSite({ ...fixture, node }, `paywall-${protocol}`, {
        src: `${node.url}/paid/show`,
        token,
        protocol,
      });
      t.after(() => page.context().close());
      await eventOf(
        page,
        'state',
        { state: 'locked', message: 'Your preview has ended. Get a ticket for the whole show.' },
        (PREVIEW_SECONDS + 20) * 1000,
      );
      const frames = await page.evaluate(() => window.seen.frames);
      const endedMs = frames.at(-1)[0] - began;
      report(`preview-${protocol}`, { endedMs });
      if (STRICT) assert.ok(Math.abs(endedMs - PREVIEW_SECONDS * 1000) < 1500, `${endedMs} ms`);
      await until(
        'the node ends it too',
        async () => (await fetch(`${node.url}/hls/paid/show/${pass}/video/index.m3u8`)).status === 401,
        5000,
      );
      assert.equal(
        await page.getByRole('link', { name: 'Continue watching' }).getAttribute('href'),
        `${shop}/pay?client_reference_id=${token}`,
      );
      await page.screenshot({ path: `${ROOT}/tests/out/paywall.png` });
      assert.equal((await pay(token, 'forged')).status, 400);
      assert.equal(await page.evaluate(() => window.seen.frames.length), frames.length);
      assert.equal((await pay(token, 'whsec_test')).status, 200);
      await until(`${protocol} goes on`, () =>
        page.evaluate((known) => window.seen.frames.length > known + 30, frames.length),
      );
      assert.equal(await page.evaluate(() => window.playerOf().player.stats.protocol), protocol);
    }),
  );
});
