// Browsers publish and play by WebRTC where only TCP port 443 passes: by ICE over TCP, and by the node's TURN server.
// `tests/run long firewall` adds Firefox, and coturn with the node's expiring passwords.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { deadLink } from '../lib/badlink.mjs';
import { launch, open, waitUntilLive } from '../lib/browser.mjs';
import { certificateFor } from '../lib/certificate.mjs';
import { startFirefox } from '../lib/firefox.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { LONG } from '../lib/options.mjs';
import { Program } from '../lib/processes.mjs';
import { keepConnections, selectedPath, serveReportingPage } from '../lib/reports.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { OUT, until } from '../lib/wait.mjs';

/** Browsers and TURN servers refuse peers on loopback. */
const ADDRESS = '203.0.113.1';
/** Firefox uses TURN over TLS only by name. */
const HOST = 'live.test';
const NODE_URL = `https://${HOST}`;
const PATTERN = 'source=pattern&autostart=1&codec=VP8&width=320&height=180';
const isTcp = ({ protocol, port }) => protocol === 'tcp' && port === 443;
const isTurn = ({ type, protocol }) => type === 'relay' && protocol === 'tls';
/** A stream's name, what its browsers do, their connections' options, and the path that they must take. */
const CASES = [
  ['all', 'take the path that connects first', {}, (path) => isTcp(path) || isTurn(path)],
  ['tcp', 'ignore TURN servers', { ignoresServers: true }, isTcp],
  ['relay', 'may only use relays', { iceTransportPolicy: 'relay' }, isTurn],
];

const ip = (...lines) => execFileSync('ip', ['-batch', '-'], { input: `${lines.join('\n')}\n` });
const tls = certificateFor(HOST);
const env = { HEADWATER_AUTH__OPEN: 'true', HEADWATER_WEBRTC__PUBLIC_ADDRESSES: ADDRESS };
let browser;

before(async () => {
  ip(
    'link add strict type veth peer name strict-peer',
    `address add ${ADDRESS}/24 dev strict`,
    // An IPv6 address would appear a second later, and Chromium aborts its requests at such a change.
    ...['strict', 'strict-peer'].flatMap((name) => [`link set ${name} addrgenmode none`, `link set ${name} up`]),
    'route add default dev strict',
  );
  // Chromium looks a TURN server up with a dot at the end of its name.
  browser = await launch({ spki: tls.spki, flags: [`--host-resolver-rules=MAP ${HOST}* ${ADDRESS}`] });
});
after(async () => {
  await browser?.close();
  ip('link delete strict');
});

async function start(t, name, more) {
  const node = await startNode(name, { env: { ...env, ...more }, everywhere: ['webrtc'] });
  t.after(() => node.stop());
  return node;
}

/** Opens a page that plays a stream, in Chromium or Firefox. Returns its report once it has played two seconds. */
async function play(t, browserName, url, stream, connection) {
  const site = await serveReportingPage(url, { src: `${url}/${stream}`, protocol: 'webrtc' }, connection);
  t.after(site.stop);
  if (browserName === 'Firefox') {
    const firefox = startFirefox(`firewall-firefox-${stream}`, site.url, {
      authority: tls.authority,
      address: ADDRESS,
    });
    t.after(() => firefox.stop());
  } else {
    const page = await open(browser, `firewall-play-${stream}`, site.url);
    t.after(() => page.context().close());
  }
  const isPlaying = ({ stats, path }) => stats.frames > 60 && stats.audioCodec && path;
  return site.until(`${browserName} plays`, isPlaying);
}

async function publish(t, url, stream, connection) {
  const page = await open(browser, `firewall-publish-${stream}`, `${url}/publish/${stream}?${PATTERN}`, {
    before: `(${keepConnections})(${JSON.stringify(connection)})`,
  });
  t.after(() => page.context().close());
  await waitUntilLive(page);
  return page;
}

for (const [stream, behaviour, connection, isExpected] of CASES) {
  test(`only TCP 443 passes, and browsers ${behaviour}`, async (t) => {
    const assertPath = (path) => assert.ok(isExpected(path), JSON.stringify(path));
    const node = await start(t, `firewall-${stream}`, { ...tls.env, HEADWATER_HTTP__TLS__LISTEN: `${ADDRESS}:443` });
    // Loopback carries the test's own requests. Without `counter`, nftables 1.0 merges the two ports into one value.
    const firewall = deadLink('meta l4proto udp', `ip daddr ${ADDRESS} tcp sport != 443 counter tcp dport != 443`);
    t.after(firewall.restore);
    const publisher = await publish(t, NODE_URL, stream, connection);
    assertPath(await publisher.evaluate(selectedPath));
    const browsers = LONG ? ['Chromium', 'Firefox'] : ['Chromium'];
    for (const browserName of browsers) {
      const { path, connections } = await play(t, browserName, NODE_URL, stream, connection);
      assertPath(path);
      assert.equal(connections, 1);
    }
    const metrics = await (await fetch(`${node.url}/metrics`)).text();
    const [, offers] = /webrtc_requests_total\{protocol="whep",method="POST",status="201"\} (\d+)/.exec(metrics);
    assert.equal(Number(offers), browsers.length, 'each player has made one offer');
  });
}

/** The ICE servers that a node names in answer to `OPTIONS`. */
async function serversOf(node, headers = {}) {
  return (await fetch(`${node.url}/whep/cam`, { method: 'OPTIONS', headers })).headers.get('link');
}

test('the TURN server is named to those who may play, unless sharing is off', async (t) => {
  const https = async () => ({ ...tls.env, HEADWATER_HTTP__TLS__LISTEN: `${ADDRESS}:${await ports()}` });
  const sharing = await start(t, 'firewall-named', { ...(await https()), HEADWATER_CLUSTER__HTTP: 'https://eu.test' });
  assert.match(await serversOf(sharing), /^<turns:eu\.test:443\?transport=tcp>; rel="ice-server"; username="\d+:/);
  assert.equal(await serversOf(sharing, { 'access-control-request-method': 'POST' }), null);
  const off = await start(t, 'firewall-off', { ...(await https()), HEADWATER_WEBRTC__SHARE_TLS_PORT: 'false' });
  assert.equal(await serversOf(off), null);
  const closed = await start(t, 'firewall-closed', {
    ...(await https()),
    HEADWATER_AUTH__OPEN: 'false',
    HEADWATER_AUTH__KEYS: `[{id="k",secret="${'s'.repeat(32)}"}]`,
  });
  assert.equal(await serversOf(closed), null);
});

test('a server whose address browsers refuse is left out, with a warning', async (t) => {
  const servers = 'turn:bob:hunter2@a.test bob hunter2, stun:b.test';
  const node = await start(t, 'firewall-malformed', { HEADWATER_WEBRTC__ICE_SERVERS: servers });
  assert.equal(await serversOf(node), '<stun:b.test>; rel="ice-server"');
  assert.match(node.program.log(), /item 1 is left out/);
  assert.doesNotMatch(node.program.log(), /hunter2/);
});

if (LONG) {
  test("coturn takes the node's expiring passwords, and a page says if the secrets differ", async (t) => {
    const secret = 'shared with coturn';
    const options = `-n -L ${ADDRESS} -r test --no-tls --no-dtls --no-cli -l stdout --use-auth-secret`.split(' ');
    const files = ['--pidfile', `${scratchFolder()}/pid`, '--userdb', `${scratchFolder()}/users`];
    const coturn = new Program('firewall-coturn', 'turnserver', [...options, ...files, '--static-auth-secret', secret]);
    t.after(() => coturn.stop());
    await until('coturn listens', () => execFileSync('ss', ['-Hlun', 'sport = 3478']).length > 0);
    const node = await start(t, 'firewall-outside', {
      HEADWATER_WEBRTC__ICE_SERVERS: `turn:${ADDRESS}:3478`,
      HEADWATER_WEBRTC__TURN_SECRET: secret,
    });
    await publish(t, node.url, 'outside', { iceTransportPolicy: 'relay' });
    const { path } = await play(t, 'Chromium', node.url, 'outside', { iceTransportPolicy: 'relay' });
    assert.deepEqual([path.type, path.protocol], ['relay', 'udp']);

    const mistaken = await start(t, 'firewall-mistaken', {
      HEADWATER_WEBRTC__ICE_SERVERS: `turn:${ADDRESS}:3478`,
      HEADWATER_WEBRTC__TURN_SECRET: 'not shared with coturn',
    });
    const page = await open(browser, 'firewall-mistaken', `${mistaken.url}/publish/a?${PATTERN}`, {
      before: `(${keepConnections})({ iceTransportPolicy: 'relay' })`,
    });
    t.after(() => page.context().close());
    const log = () => fs.readFileSync(`${OUT}/firewall-mistaken.console.log`, 'utf8');
    await until('the page warns', () => log().includes('refuses the password'));
    const message = () => page.evaluate(() => window.headwater.publisher.message);
    await until(
      'the page names the TURN server',
      async () => (await message()).includes('TURN server does not work'),
      40_000,
    );
    await until('so does the console', () => log().includes('gave no address'));
  });
}
