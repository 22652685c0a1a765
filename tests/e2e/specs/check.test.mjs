// The page that checks a device: its verdicts with a real node, its report, and its screens.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';

const VERDICT_TIMEOUT_MS = 60_000;
const fixture = useFixture('check', { fullScale: true, env: KEYS });

const bidder = (stream, more = {}) => ({ play: [stream], room: ['bid'], sub: stream, ...more });

async function publish(stream) {
  const address = `${stream}?token=${sign({ publish: [stream] })}`;
  const options = { size: '320x180', rate: 15, gop: 15 };
  fixture.keep(publishRtmp(`check-${stream.replace('/', '-')}`, fixture.node, address, options));
  await fixture.node.live(stream);
}

async function startCheck(t, stream, token, before) {
  const page = await fixture.open(stream, `/check/${stream}?token=${token}`, { before });
  t.after(() => page.context().close());
  await page.getByRole('button', { name: 'Start the check' }).click();
  return page;
}

/** Waits for the verdict, and returns the report. */
async function expectVerdict(page, headline) {
  await page.locator('#support').waitFor({ timeout: VERDICT_TIMEOUT_MS });
  const report = await page.locator('#report').inputValue();
  assert.match(await page.locator('#headline').textContent(), headline, report);
  return report;
}

/** Runs in the page: the node's candidates are lost, as if a firewall dropped UDP. */
function blockUdp() {
  const { setRemoteDescription } = RTCPeerConnection.prototype;
  RTCPeerConnection.prototype.setRemoteDescription = function withoutCandidates({ type, sdp }) {
    return setRemoteDescription.call(this, { type, sdp: sdp.replaceAll(/^a=candidate.*\r\n/gm, '') });
  };
}

/** Runs in the page: the node gets no upgrade for a room, as behind a proxy that does not pass it on. */
function blockWebSockets() {
  window.WebSocket = class extends WebSocket {
    constructor(url) {
      super(new URL('/healthz', url));
    }
  };
}

/** Runs in the page: `setHidden` stands in for a change of tab, and the Clipboard API is missing. */
function simulatePhone() {
  window.setHidden = (isHidden) => {
    Object.defineProperty(document, 'hidden', { value: isHidden, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
  };
  Object.defineProperty(navigator, 'clipboard', { value: undefined });
  document.addEventListener('copy', () => {
    window.copied = document.activeElement.value;
  });
}

describe('the device check', { concurrency: 2 }, () => {
  test('waits for the stream, then tries each protocol within one session, also after a change of tab', async (t) => {
    const token = sign(bidder('sale/later', { max_sessions: 1 }));
    const page = await startCheck(t, 'sale/later', token, simulatePhone);
    assert.match(await expectVerdict(page, /cannot tell yet/), /^Room: ok\n.*roundTripMs=.*\nWebRTC: not-live/m);
    await checkScreen(page, 'check-not-live');

    await publish('sale/later');
    await page.locator('#preview').waitFor();
    await page.evaluate(() => window.setHidden(true));
    await page.locator('#preview').waitFor({ state: 'hidden' });
    await page.evaluate(() => window.setHidden(false));
    const report = await expectVerdict(page, /^This device will do$/);
    assert.match(report, /^WebRTC: ok\n.*frames=[1-9]/m);
    assert.match(report, /^HTTP \(MSE\): ok\n.*frames=[1-9]/m);
    assert.ok(!report.includes(token));
    await checkScreen(page, 'check-good');

    await page.getByRole('button', { name: 'Copy report' }).click();
    await page.getByRole('button', { name: 'Copied' }).waitFor();
    assert.equal(await page.evaluate(() => window.copied), report);
  });

  test('says that a network without UDP is slower', async (t) => {
    await publish('sale/strict');
    const page = await startCheck(t, 'sale/strict', sign(bidder('sale/strict')), blockUdp);
    const report = await expectVerdict(page, /will do, but is slower/);
    assert.match(report, /^HTTP \(MSE\): ok/m);
    await page.getByText('block the fastest video').waitFor();
    await checkScreen(page, 'check-slower');
  });

  test('blames an expired token, not the device', async (t) => {
    const page = await startCheck(t, 'sale/expired', sign(bidder('sale/expired'), -3600));
    assert.match(await expectVerdict(page, /cannot tell yet/), /^WebRTC: token-expired/m);
    await page.getByText('Ask the organiser for a new link').waitFor();
  });

  test('says that a network without WebSockets will not do, even before the stream is live', async (t) => {
    const page = await startCheck(t, 'sale/proxy', sign(bidder('sale/proxy')));
    await expectVerdict(page, /cannot tell yet/);
    await page.evaluate(blockWebSockets);
    await page.getByRole('button', { name: 'Check again' }).click();
    await page.locator('#support').waitFor({ state: 'hidden' });
    assert.match(await expectVerdict(page, /will not work/), /^Room: unreachable/m);
    await checkScreen(page, 'check-bad');
  });
});
