// `<headwater-publisher>` in Firefox with its fake devices, watched from Chromium. Headless Firefox has one camera and
// no screen to share, so the camera is opened anew, and a canvas stands in for the screen. It reports no CPU load, and lets
// no script end a track as an unplugged device would.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { deadLink } from '../lib/badlink.mjs';
import { launch } from '../lib/browser.mjs';
import {
  brightnessOf,
  customerHtml,
  moreFrames,
  openCustomer,
  takeLongestFreeze,
  toneOfPlayer,
} from '../lib/customer.mjs';
import { startFirefox } from '../lib/firefox.mjs';
import { startCluster } from '../lib/node.mjs';
import { serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { report, until } from '../lib/wait.mjs';

const FREEZE_MAX_MS = 2000;
/** Firefox refuses peers on loopback. */
const ADDRESS = '203.0.113.1';
const NETWORK = `link add studio type veth peer name studio-peer
address add ${ADDRESS}/24 dev studio
link set studio addrgenmode none up
link set studio-peer addrgenmode none up
route add default dev studio
`;
const PREFERENCES = { 'media.navigator.streams.fake': true, 'media.navigator.permission.disabled': true };

/** Runs in the page: does what the test asks, since no driver controls Firefox. */
async function obey() {
  const studio = document.getElementById('studio');
  studio.token = async () => (await fetch('/token')).text();
  for (let body = 'null'; ;) {
    const act = (0, eval)(await (await fetch('/next', { method: 'POST', body })).text());
    const result = await (async () => act(studio.publisher, studio))().catch(
      (error) => `failed: ${error.code ?? error}`,
    );
    body = JSON.stringify(result ?? null);
  }
}

async function openInFirefox(t, node, token) {
  const body = `<headwater-publisher id="studio" src="${node.url}/show" resolution="640x360" fps="15" bitrate="500000"></headwater-publisher>
    <script type="module">(${obey})()</script>`;
  let ask = null;
  let answer = null;
  const site = await serve(async (request) => {
    if (request.url === '/token') return { body: token() };
    if (request.url !== '/next') return { type: 'text/html', body: customerHtml(node, body) };
    answer?.(JSON.parse(request.body));
    return { body: await new Promise((resolve) => (ask = resolve)) };
  });
  const firefox = startFirefox('firefox-studio', site.url, { address: '127.0.0.1', preferences: PREFERENCES });
  t.after(() => firefox.stop().then(site.stop));
  await until('Firefox has loaded the page', () => ask !== null, 60_000);
  return (act) =>
    new Promise((resolve, reject) => {
      setTimeout(() => reject(new Error(`Firefox has not finished ${act}`)), 30_000).unref();
      answer = resolve;
      ask(`(${act})`);
    });
}

test('Firefox publishes through mutes, other video, fresh tokens and a lost origin', async (t) => {
  execFileSync('ip', ['-batch', '-'], { input: NETWORK });
  const options = { env: { ...KEYS, HEADWATER_WEBRTC__PUBLIC_ADDRESSES: ADDRESS }, everywhere: ['webrtc'] };
  const browser = await launch();
  const nodes = await startCluster('firefox', 3, options);
  const [viewed, , origin] = nodes;
  const viewer = await openCustomer(
    t,
    { browser, node: viewed },
    'firefox-viewer',
    `<headwater-player id="viewer" src="${viewed.url}/show" token="${sign({ play: ['show'] })}" autoplay></headwater-player>`,
  );
  let tokens = 0;
  const run = await openInFirefox(t, origin, () =>
    sign({ publish: ['show'], sub: 'host', jti: `${(tokens += 1)}` }, 8),
  );
  t.after(() => Promise.all([browser.close(), ...nodes.map((node) => node.kill())]));
  assert.equal(await run((publisher) => publisher.start().then(() => publisher.state)), 'live');
  await moreFrames(viewer, 'viewer', 45);
  const session = await run((publisher) => publisher.location);
  const freezes = {};
  const step = async (name, act) => {
    await takeLongestFreeze(viewer, 'viewer');
    await act();
    await moreFrames(viewer, 'viewer');
    freezes[name] = await takeLongestFreeze(viewer, 'viewer');
  };
  const gets = (isWanted) =>
    until(`the viewer hears and sees: ${isWanted}`, async () => {
      const tone = await toneOfPlayer(viewer, 'viewer');
      const brightness = await brightnessOf(viewer, 'viewer');
      assert.deepEqual([tone > 0, brightness > 10], [isWanted, isWanted]);
      return true;
    });
  const shows = (words) =>
    until(
      `it shows “${words}”`,
      async () => (await run((_, studio) => studio.shadowRoot.textContent)).includes(words),
      60_000,
    );

  await step('mute', async () => {
    await gets(true);
    await run((publisher) => void Object.assign(publisher, { audioMuted: true, videoMuted: true }));
    await gets(false);
    await run((publisher) => void Object.assign(publisher, { audioMuted: false, videoMuted: false }));
    await gets(true);
  });
  await step('canvas', async () => {
    const replaced = await run((publisher) => {
      const canvas = Object.assign(document.createElement('canvas'), { width: 480, height: 480 });
      const context = canvas.getContext('2d');
      setInterval(
        () => Object.assign(context, { fillStyle: `hsl(${Date.now() % 360} 80% 60%)` }).fillRect(0, 0, 480, 480),
        66,
      );
      return publisher.replaceTrack(canvas.captureStream().getVideoTracks()[0]);
    });
    assert.equal(replaced, null);
    await until('the viewer has it', () =>
      viewer.locator('video').evaluate((video) => video.videoHeight === 480 && video.videoWidth === 480),
    );
  });
  await step('camera', async () => assert.equal(await run((publisher) => publisher.useCamera(null)), null));
  await step('music', async () => assert.equal(await run((publisher) => publisher.useAudio('music')), null));
  await step('tokens', () => until('the first tokens have expired', () => tokens > 4, 40_000));
  assert.equal(await run((publisher) => publisher.location), session);
  await step('origin', async () => {
    await origin.program.kill();
    await until('it is live elsewhere', () =>
      run((publisher) => publisher.reconnects === 1 && publisher.state === 'live'),
    );
  });
  report('firefox-freezes', freezes);
  assert.ok(freezes.origin < FREEZE_MAX_MS, JSON.stringify(freezes));

  const link = deadLink(
    `udp dport { ${nodes.map(({ ports }) => `${ports.webrtc}-${ports.webrtc + 7}`)} } numgen random mod 100 < 25`,
  );
  await shows('connection is too weak').finally(link.restore);
  const busy = await run((publisher) => {
    navigator.mediaDevices.getUserMedia = () =>
      Promise.reject(new DOMException('Starting videoinput failed', 'AbortError'));
    return publisher.useCamera(null);
  });
  assert.equal(busy, 'failed: device-busy');
  const second = await run(async (publisher, studio) => {
    const stream = document.createElement('canvas');
    stream.getContext('2d');
    await new publisher.constructor({
      src: publisher.location.replace(/\/whip(.*)\/-\/.*/, '$1'),
      token: studio.token,
      stream: stream.captureStream(),
    }).start();
  });
  assert.equal(second, 'failed: stream-busy');
});
