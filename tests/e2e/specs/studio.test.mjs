// `<headwater-publisher>` in a customer's page, with Chromium's fake devices: a broadcast in which all changes, and the
// errors that take a real browser. `tests/run long goals studio` also judges the freeze at a lost origin.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { deadLink } from '../lib/badlink.mjs';
import { launch, open } from '../lib/browser.mjs';
import {
  brightnessOf,
  moreFrames,
  openCustomer,
  takeLongestFreeze,
  toneOfPlayer,
  untilElement,
} from '../lib/customer.mjs';
import { WEBRTC_PORTS, startCluster, startNode } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { report, until } from '../lib/wait.mjs';

const SMALL = 'resolution="320x180" fps="15" bitrate="300000"';
const TOKEN_S = 8;
const FREEZE_MAX_MS = 2000;

let browser;
let node;
before(async () => {
  // The second of these cameras is a depth sensor, whose frames WebRTC does not send.
  browser = await launch({ fullScale: true, flags: ['--use-fake-device-for-media-stream=device-count=3'] });
  node = await startNode('studio');
});
after(async () => {
  await browser?.close();
  await node?.kill();
});

const studio = (t, stream, options = {}, attributes = SMALL) =>
  openCustomer(
    t,
    { browser: options.browser ?? browser, node },
    `studio-${stream}`,
    `<headwater-publisher id="studio" src="${node.url}/${stream}" ${attributes}></headwater-publisher>`,
    { before: options.before },
  );
const press = (page, name) => page.getByRole('button', { name, exact: true }).click();
const isLive = (page) =>
  untilElement(page, 'studio', 'is live', ({ state, stats }) => state === 'live' && stats.bitrate > 0);
const inPage = (page, act, value) =>
  page.evaluate(`(${act})(document.getElementById('studio').publisher, ${JSON.stringify(value)})`);

/** Waits for the error event `code`, and for its message on the screen. */
async function assertShown(page, code, words) {
  const find = () => page.evaluate((wanted) => window.seen.events.find((event) => event.code === wanted), code);
  const { message, fatal } = await until(`the error ${code}`, find, 40_000);
  assert.match(message, words);
  await page.getByRole('alert').getByText(message).waitFor();
  return { fatal, gone: () => page.getByText(message).waitFor({ state: 'hidden', timeout: 40_000 }) };
}

/** Runs in the page: `getUserMedia` fails with `window.refusal(constraints)`, if that names an error. */
function refuseDevices() {
  const real = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
  navigator.mediaDevices.getUserMedia = async (constraints) => {
    const name = window.refusal?.(constraints);
    if (name) throw new DOMException('Could not start the source', name);
    return real(constraints);
  };
}

/** What the browser does when a device is unplugged. */
function unplug(publisher, kind) {
  const track = publisher.stream.getTracks().find((one) => one.kind === kind);
  track.stop();
  track.dispatchEvent(new Event('ended'));
}

test('a viewer’s video goes on through mutes, another camera, the screen, fresh tokens and a lost origin', async (t) => {
  const nodes = await startCluster('studio-cluster', 3, { env: KEYS });
  t.after(() => Promise.all(nodes.map((one) => one.kill())));
  const [viewed, , origin] = nodes;
  let tokens = 0;
  const token = () => sign({ publish: ['show'], sub: 'host', jti: `t${(tokens += 1)}` }, TOKEN_S);
  const page = await openCustomer(
    t,
    { browser, node: origin },
    'studio',
    `<headwater-publisher id="studio" src="${origin.url}/show" ${SMALL}></headwater-publisher>
     <script>document.getElementById('studio').token = getToken</script>`,
    { token },
  );
  const viewer = await openCustomer(
    t,
    { browser, node: viewed },
    'studio-viewer',
    `<headwater-player id="viewer" src="${viewed.url}/show" token="${sign({ play: ['show'] })}" autoplay></headwater-player>`,
  );

  await press(page, 'Preview camera and microphone');
  await until('the meter moves', () => page.getByRole('meter').evaluate((meter) => meter.value > 0.2));
  assert.deepEqual((await origin.api('/api/v1/streams')).streams, [], 'a preview is not on air');
  await press(page, 'Go live');
  await isLive(page);
  await moreFrames(viewer, 'viewer', 30);
  const session = await inPage(page, (publisher) => publisher.location);
  const freezes = {};
  const step = async (name, act) => {
    await takeLongestFreeze(viewer, 'viewer');
    await act();
    await moreFrames(viewer, 'viewer');
    freezes[name] = await takeLongestFreeze(viewer, 'viewer');
  };
  const hears = (isWanted) =>
    until(`audible: ${isWanted}`, async () => (await toneOfPlayer(viewer, 'viewer', 1500)) > 0 === isWanted);
  const sees = (isWanted) =>
    until(`visible: ${isWanted}`, async () => (await brightnessOf(viewer, 'viewer')) > 10 === isWanted);

  await step('mute', async () => {
    await hears(true);
    await press(page, 'Mute microphone');
    await press(page, 'Turn camera off');
    await Promise.all([hears(false), sees(false)]);
    await press(page, 'Unmute microphone');
    await press(page, 'Turn camera on');
    await Promise.all([hears(true), sees(true)]);
  });
  const sentVideo = () => inPage(page, (publisher) => publisher.stream.getVideoTracks()[0]?.label);
  await step('camera', async () => {
    await page.getByLabel('Camera', { exact: true }).selectOption({ label: 'fake_device_2' });
    await until('the other camera is sent', async () => (await sentVideo()) === 'fake_device_2');
  });
  await step('screen', async () => {
    await press(page, 'Share screen');
    await until('the screen is sent', async () => /screen/.test(await sentVideo()));
    await moreFrames(viewer, 'viewer');
    await press(page, 'Stop sharing');
    await until('the chosen camera is back', async () => (await sentVideo()) === 'fake_device_2');
  });
  await step('music', async () => {
    await page.getByLabel('Audio for').selectOption('Music');
    await until('the filters are off', () =>
      inPage(page, (publisher) => publisher.stream.getAudioTracks()[0].getSettings().echoCancellation === false),
    );
  });
  await step('tokens', () => until('the first tokens have expired', () => tokens > 4, 40_000));
  assert.equal(await inPage(page, (publisher) => publisher.location), session, 'all of it was one session');
  assert.equal((await untilElement(viewer, 'viewer', 'plays', ({ state }) => state === 'playing')).stats.reconnects, 0);

  await step('origin', async () => {
    await origin.program.kill();
    await untilElement(page, 'studio', 'is live elsewhere', ({ stats }) => stats.bitrate && stats.node !== origin.name);
  });
  report('studio-freezes', freezes);
  if (STRICT) assert.ok(Math.max(...Object.values(freezes)) < FREEZE_MAX_MS, JSON.stringify(freezes));
  await checkScreen(page, 'studio');
  await inPage(page, (publisher) => void (window.sent = publisher.stream.getTracks()));
  await press(page, 'Stop');
  assert.deepEqual(await page.evaluate(() => window.sent.map(({ readyState }) => readyState)), ['ended', 'ended']);
});

test('a refused permission is explained', async (t) => {
  const refusing = await launch({ flags: ['--use-fake-ui-for-media-stream=deny'] });
  const page = await studio(t, 'denied', { browser: refusing });
  t.after(() => refusing.close());
  await press(page, 'Go live');
  assert.ok((await assertShown(page, 'permission-denied', /Allow it in the browser/)).fatal);
  assert.equal(await inPage(page, (publisher) => publisher.start().catch(({ code }) => code)), 'permission-denied');
  await checkScreen(page, 'studio-denied');
});

test('a missing, a busy and an unplugged device are explained, and mended when they return', async (t) => {
  const page = await studio(t, 'devices', { before: refuseDevices });
  const refuse = (rule) => page.evaluate(`window.refusal = ${rule}; null`);
  await refuse(({ audio }) => audio && 'NotFoundError');
  await press(page, 'Go live');
  const silent = await assertShown(page, 'no-microphone', /no audio is sent/);
  assert.equal((await isLive(page)).stats.audioCodec, null);

  await refuse(() => null);
  await page.getByLabel('Microphone', { exact: true }).selectOption({ index: 2 });
  await silent.gone();
  await untilElement(page, 'studio', 'sends audio too', ({ stats }) => stats.audioCodec);
  await refuse(() => 'NotReadableError');
  await page.getByLabel('Camera', { exact: true }).selectOption({ label: 'fake_device_2' });
  await page.getByText('Close the other program').waitFor();
  assert.equal(await inPage(page, (publisher) => publisher.stream.getVideoTracks()[0].readyState), 'live');

  await refuse(({ video }) => video && 'NotFoundError');
  await inPage(page, unplug, 'audio');
  await until('another microphone is sent', () =>
    inPage(page, (publisher) => publisher.stream.getAudioTracks()[0].readyState === 'live'),
  );
  await inPage(page, unplug, 'video');
  const unplugged = await assertShown(page, 'camera-unplugged', /Connect it again/);
  await refuse(() => null);
  await page.evaluate(() => navigator.mediaDevices.dispatchEvent(new Event('devicechange')));
  await unplugged.gone();
  await untilElement(page, 'studio', 'sends video again', ({ stats }) => stats.fps > 0);

  await page.getByLabel('Camera', { exact: true }).selectOption({ label: 'fake_device_1' });
  const blind = await assertShown(page, 'no-frames', /Choose another/);
  await page.getByLabel('Camera', { exact: true }).selectOption({ label: 'fake_device_0' });
  await blind.gone();
  assert.deepEqual(page.failures, []);
});

test('a weak uplink is explained while it lasts', async (t) => {
  const page = await studio(t, 'strained');
  await press(page, 'Go live');
  await isLive(page);
  const ports = `${node.ports.webrtc}-${node.ports.webrtc + WEBRTC_PORTS - 1}`;
  const link = deadLink(`udp dport ${ports} numgen random mod 100 < 25`);
  const weak = await assertShown(page, 'weak-uplink', /connection is too weak/).finally(link.restore);
  await weak.gone();
  const causes = await page.evaluate(() => window.seen.events.map(({ limitedBy }) => limitedBy));
  assert.ok(causes.includes('bandwidth'), String(causes));
});

test('a double click acts once', async (t) => {
  const page = await studio(t, 'hasty');
  const state = () => inPage(page, (publisher) => publisher.state);
  await page.getByRole('button', { name: 'Go live' }).dblclick();
  await isLive(page);
  await page.getByRole('button', { name: 'Stop', exact: true }).dblclick();
  assert.equal(await state(), 'idle');
  await inPage(page, (publisher) => publisher.start());
  await page.getByRole('button', { name: 'Stop', exact: true }).evaluate((button) => {
    for (const click of [new MouseEvent('click'), new MouseEvent('click')]) button.dispatchEvent(click);
  });
  assert.equal(await state(), 'idle', 'so do two single clicks');
});

test('the screen is shown although the camera is off, which it is again afterwards', async (t) => {
  const page = await studio(t, 'slides');
  const sends = (label, enabled) =>
    until(`${label} is sent`, async () => {
      const track = await page
        .locator('#studio')
        .evaluate(({ stream }) => stream.getVideoTracks().map((one) => [one.label, one.enabled])[0]);
      return label.test(track[0]) && track[1] === enabled;
    });
  await press(page, 'Preview camera and microphone');
  await press(page, 'Turn camera off');
  await sends(/fake_device/, false);
  await press(page, 'Share screen');
  await sends(/screen/, true);
  await press(page, 'Hide screen');
  await page.getByText('Your screen is hidden').waitFor();
  await press(page, 'Show screen');
  await checkScreen(page, 'sharing');
  await press(page, 'Stop sharing');
  await sends(/fake_device/, false);
});

test('the class sends a page’s own tracks in layers, and leaves them running', async (t) => {
  const page = await studio(t, 'unused');
  const started = await page.evaluate(async (url) => {
    const { Publisher } = await import(`${url}/sdk/publisher.js`);
    const stream = await navigator.mediaDevices.getUserMedia({ video: { width: 640, height: 360 } });
    window.own = { stream, publisher: new Publisher({ src: `${url}/own`, stream, layers: 2, fps: 10 }) };
    await window.own.publisher.start();
    return window.own.publisher.state;
  }, node.url);
  assert.equal(started, 'live');
  await until('both layers arrive', async () => (await node.api('/api/v1/streams/own')).tracks.length === 2);
  const ends = await page.evaluate(async () => {
    const { publisher, stream } = window.own;
    const session = publisher.location;
    const track = stream.getVideoTracks()[0].clone();
    await publisher.replaceTrack(track);
    const isSameSession = publisher.location === session;
    publisher.stop();
    return [isSameSession, publisher.state, stream.active, track.readyState];
  });
  assert.deepEqual(ends, [true, 'idle', true, 'live']);
});

test('the earlier class still publishes from its address', async (t) => {
  const page = await open(browser, 'studio-earlier', `${node.url}/play/earlier?autoplay=0`);
  t.after(() => page.context().close());
  await page.evaluate(async () => {
    const [{ Publisher, sendableCodecs }, { Servers }] = await Promise.all([
      import('/assets/js/publisher.js'),
      import('/assets/sdk/servers.js'),
    ]);
    window.phases = [];
    const publisher = new Publisher(
      'earlier',
      () => window.phases.push(publisher.phase),
      new Servers(window.location.origin),
    );
    const media = await navigator.mediaDevices.getUserMedia({ video: { width: 320, height: 180 } });
    window.ended = publisher.start(media, { codec: sendableCodecs(['VP8'])[0], bitrate: 200_000, fps: 10 });
    window.earlier = publisher;
  });
  await until('it sends', () =>
    page.evaluate(() => window.earlier.measure().then(() => window.earlier.stats.codec === 'VP8')),
  );
  await page.evaluate(() => (window.earlier.stop(), window.ended));
  assert.deepEqual(await page.evaluate(() => window.phases), ['connecting', 'live', 'idle']);
});

test('the stage example brings a guest beside the host', async (t) => {
  const visit = async (role) => {
    const page = await open(browser, `stage-${role}`, `${node.url}/examples/stage/talk?role=${role}`);
    t.after(() => page.context().close());
    return page;
  };
  const plays = (page, seat) =>
    until(
      `the ${seat} plays`,
      () => page.locator(`#${seat} headwater-player`).evaluate(({ state }) => state === 'playing'),
      40_000,
    );
  const host = await visit('host');
  const guest = await visit('guest');
  const audience = await visit('audience');
  for (const page of [host, guest])
    await page
      .locator('headwater-publisher')
      .evaluate((element) =>
        Object.entries({ resolution: '320x180', fps: '10' }).forEach((pair) => element.setAttribute(...pair)),
      );
  await press(host, 'Go live');
  await host.getByText('Waiting for your guest').waitFor();
  await plays(audience, 'host');
  assert.ok(await audience.getByRole('heading', { name: 'Guest' }).isHidden());
  await press(guest, 'Go live');
  await Promise.all([plays(host, 'guest'), plays(guest, 'host'), plays(audience, 'guest')]);
  await checkScreen(host, 'stage-host');
  await checkScreen(audience, 'stage');
  const loaded = await audience.evaluate(() => performance.getEntriesByType('resource').map(({ name }) => name));
  assert.ok(!loaded.some((name) => name.includes('publisher')), 'viewers do not load the publisher');
});
