// The manual's recipes for proxies, a TCP load balancer and NAT, each with the real program.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import dgram from 'node:dgram';
import { once } from 'node:events';
import fs from 'node:fs';
import https from 'node:https';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, waitForFrames } from '../lib/browser.mjs';
import { certificateFor } from '../lib/certificate.mjs';
import { Operator } from '../lib/console.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { BINARY, ROOT, startNode } from '../lib/node.mjs';
import { secondsOr } from '../lib/options.mjs';
import { Program } from '../lib/processes.mjs';
import { keepConnections, selectedPath } from '../lib/reports.mjs';
import { scratchFolder, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const HOST = 'live.example.org';
const SITE = `https://${HOST}`;
/** Connections to `PUBLIC` come from `CLIENT`, and those to `NODE` from `BALANCER`. */
const PUBLIC = '203.0.113.7';
const CLIENT = '203.0.113.50';
const NODE = '10.0.0.11';
const BALANCER = '10.0.0.2';
const PUBLIC_WEBRTC_PORT = 18_189;
const STREAM = 'live/cam';
const CLIP = { size: '320x180', gop: 30, more: ['-an'] };
const PASSWORD = 'copper-lantern';
/** Longer than the proxies' timeouts of 60 s. */
const QUIET_SECONDS = secondsOr(70);
/** Well below the 10 s after which the node's next ping could flush a proxy's buffer. */
const MESSAGE_TIMEOUT_MS = 3000;

const tls = certificateFor(HOST);
const scratch = scratchFolder();
const newFolder = () => fs.mkdtempSync(`${scratch}/`);
const ip = (...lines) => execFileSync('ip', ['-batch', '-'], { input: `${lines.join('\n')}\n` });
let browser, offer;

before(async () => {
  ip(
    'link add site type veth peer name site-peer',
    // An IPv6 address would appear a second later, and Chromium aborts its requests at such a change.
    ...['site', 'site-peer'].flatMap((name) => [`link set ${name} addrgenmode none`, `link set ${name} up`]),
    ...[CLIENT, PUBLIC, BALANCER, NODE].map((address) => `address add ${address}/32 dev site`),
    `route replace local ${PUBLIC} dev site table local src ${CLIENT}`,
    `route replace local ${NODE} dev site table local src ${BALANCER}`,
    `route add default dev site src ${CLIENT}`,
  );
  browser = await launch({ spki: tls.spki, flags: [`--host-resolver-rules=MAP ${HOST} ${PUBLIC}`] });
  const page = await browser.newPage();
  offer = await page.evaluate(async () => {
    const connection = new RTCPeerConnection();
    connection.addTransceiver('video', { direction: 'recvonly' });
    return (await connection.createOffer()).sdp;
  });
  await page.close();
});

after(async () => {
  await browser?.close();
  ip('link delete site');
});

/** The code blocks in a section of the manual. */
function blocksOf(page, heading) {
  const sections = fs.readFileSync(path.join(ROOT, 'docs', page), 'utf8').split(/^## /m);
  const section = sections.find((candidate) => candidate.startsWith(`${heading}\n`));
  assert.ok(section, `${page} has the section "${heading}"`);
  return [...section.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, block]) => block);
}

/** Starts a node with the file `config`. Anyone may publish and play below `live/`, and `ops` is its admin. */
async function startWith(t, name, config, { env, ...options } = {}) {
  const file = path.join(newFolder(), 'headwater.toml');
  fs.writeFileSync(file, config);
  const access = {
    ...KEYS,
    HEADWATER_AUTH__USERS: `[{name="ops",password="${PASSWORD}",admin=true}]`,
    HEADWATER_AUTH__RULES: `[{streams="live/*",play="anyone",publish="anyone"}]`,
  };
  const node = await startNode(`proxies-${name}`, { args: ['-c', file], env: { ...access, ...env }, ...options });
  t.after(() => node.kill());
  return Object.assign(node, { file });
}

async function publish(t, node, { host = '127.0.0.1', port = node.ports.rtmp, stream = STREAM } = {}) {
  const encoder = publishRtmp(`${node.name}-${path.basename(stream)}`, { ports: { rtmp: port } }, stream, {
    ...CLIP,
    host,
  });
  t.after(() => encoder.kill());
  await node.live(stream);
}

/** A request from `CLIENT` to the site, on a new connection. `target` is a URL or a path. */
async function request(target, { method = 'GET', headers = {}, body } = {}) {
  const url = new URL(target, SITE);
  assert.equal(url.origin, SITE);
  const outgoing = https.request({
    host: PUBLIC,
    servername: HOST,
    ca: fs.readFileSync(tls.authority),
    agent: false,
    signal: AbortSignal.timeout(20_000),
    path: url.pathname + url.search,
    method,
    headers: { host: HOST, ...headers },
  });
  const [response] = await once(outgoing.end(body), 'response');
  const location = response.headers.location && new URL(response.headers.location, url);
  return { status: response.statusCode, location, body: await text(response) };
}

/** Runs a proxy in a folder with `files` and the certificate, until the test ends. `health` is the node's `/healthz`. */
async function startProxy(t, node, { command, files }, health = '/healthz') {
  const folder = newFolder();
  const certificate = fs.readFileSync(tls.env.HEADWATER_HTTP__TLS__CERTIFICATE, 'utf8');
  const key = fs.readFileSync(tls.env.HEADWATER_HTTP__TLS__KEY, 'utf8');
  const all = { 'cert.pem': certificate, 'key.pem': key, 'site.pem': certificate + key, ...files };
  for (const [name, content] of Object.entries(all)) {
    fs.writeFileSync(path.join(folder, name), content.replaceAll('127.0.0.1:8080', `127.0.0.1:${node.ports.http}`));
  }
  const home = { HOME: folder, XDG_CONFIG_HOME: folder, XDG_DATA_HOME: folder };
  const proxy = new Program(`${node.name}-proxy`, 'env', ['--chdir', folder, ...command.split(' ')], home);
  t.after(() => proxy.kill());
  await until('the proxy answers', async () => !proxy.alive || (await request(health)).status === 200);
  assert.ok(proxy.alive, proxy.log());
}

function nginx(servers) {
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path temp;`);
  const config = `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; ${folders.join(' ')}\n${servers}}`;
  return { command: 'nginx -p . -e stderr -c nginx.conf', files: { 'nginx.conf': config } };
}

const haproxy = (config) => ({ command: 'haproxy -f haproxy.cfg', files: { 'haproxy.cfg': config } });

const [BEHIND_A_PROXY, NGINX_SERVER] = blocksOf('configuration.md', 'Behind a proxy');
const [TRAEFIK_STATIC, TRAEFIK_ROUTES] = blocksOf('proxies.md', 'Traefik');
const PROXIES = {
  nginx: nginx(NGINX_SERVER),
  Caddy: { command: 'caddy run', files: { Caddyfile: blocksOf('proxies.md', 'Caddy')[0] } },
  HAProxy: haproxy(blocksOf('proxies.md', 'HAProxy')[0]),
  Traefik: { command: 'traefik', files: { 'traefik.yml': TRAEFIK_STATIC, 'routes.yml': TRAEFIK_ROUTES } },
};

async function storedUsers(node) {
  const { entries } = await node.api('/api/v1/settings/auth.users');
  return entries.map(({ id }) => id);
}

async function sessionsOf(node) {
  const { sessions } = await node.api('/api/v1/sessions');
  return sessions;
}

async function addressOf(node, protocol) {
  const sessions = await sessionsOf(node);
  const session = sessions.find((candidate) => candidate.protocol === protocol);
  assert.ok(session, JSON.stringify(sessions));
  return session.peer.replace(/:\d+$/, '');
}

async function checkConsole(t, node) {
  const ops = await Operator.open(browser, node.name, `${SITE}/#/settings/auth.users`, {});
  t.after(() => ops.close());
  await ops.fill({ User: 'ops', Password: PASSWORD });
  await ops.press('Sign in');
  await ops.press('Add an entry');
  await ops.fill({ id: 'desk', name: 'desk', password: PASSWORD });
  await ops.confirm('Save');
  assert.ok((await storedUsers(node)).includes('desk'));
  assert.equal(await ops.page.evaluate(() => performance.getEntriesByType('navigation')[0].nextHopProtocol), 'h2');
}

async function checkNoAdmin(node) {
  const body = JSON.stringify({ name: 'stranger', password: PASSWORD, admin: true });
  const addAdmin = (headers) =>
    request('/api/v1/settings/auth.users/stranger', {
      method: 'PUT',
      headers: { 'content-type': 'application/json', ...headers },
      body,
    });
  assert.equal((await addAdmin({})).status, 401);
  // Some proxies answer for an unknown host themselves, so only the effect counts.
  await addAdmin({ host: 'localhost' });
  await addAdmin({ host: 'localhost', 'x-forwarded-for': '127.0.0.1' });
  assert.ok(!(await storedUsers(node)).includes('stranger'));
}

const firstUri = (playlist, base) => new URL(/^[^#\n].*/m.exec(playlist)[0], base);

async function checkLowLatencyHls() {
  const index = `${SITE}/hls/${STREAM}/index.m3u8`;
  const variants = await until('the stream has a playlist', async () => {
    const { status, body } = await request(index);
    return status === 200 && body;
  });
  const media = firstUri(variants, index);
  const { body: playlist } = await request(media);
  const firstSegment = Number(/#EXT-X-MEDIA-SEQUENCE:(\d+)/.exec(playlist)[1]);
  const countSegments = (list) => list.split('#EXTINF').length - 1;
  // The segment after the one that is being written: the node must hold this request.
  const awaited = firstSegment + countSegments(playlist) + 1;
  media.searchParams.set('_HLS_msn', awaited);
  media.searchParams.set('_HLS_part', 0);
  const reloaded = await request(media);
  assert.equal(reloaded.status, 200, reloaded.body);
  const newFirstSegment = Number(/#EXT-X-MEDIA-SEQUENCE:(\d+)/.exec(reloaded.body)[1]);
  assert.ok(newFirstSegment + countSegments(reloaded.body) >= awaited, reloaded.body);
  const [, hinted] = /#EXT-X-PRELOAD-HINT:.*URI="(.*?)"/.exec(reloaded.body);
  const part = await request(new URL(hinted, media));
  assert.equal(part.status, 200);
  assert.match(part.body, /moof.*mdat/s);
}

function sendOffer(prefix = '', headers = {}) {
  return request(`${prefix}/whep/${STREAM}`, {
    method: 'POST',
    headers: { 'content-type': 'application/sdp', ...headers },
    body: offer,
  });
}

async function checkWhep(node, prefix = '') {
  const answer = await sendOffer(prefix, { 'x-forwarded-for': '192.0.2.99' });
  assert.equal(answer.status, 201, answer.body);
  assert.equal(await addressOf(node, 'whep'), CLIENT);
  assert.ok(answer.location.pathname.startsWith(`${prefix}/whep/`), answer.location.href);
  assert.equal((await request(answer.location, { method: 'DELETE' })).status, 200);
  await until('the session has ended', async () =>
    (await sessionsOf(node)).every(({ protocol }) => protocol !== 'whep'),
  );
}

/** Runs in the page: collects a room's messages by both transports, and their ends, in `window.heard`. */
function listen({ room, token }) {
  window.heard = { socket: [], events: [], ends: [] };
  const socket = new WebSocket(`${room}?token=${token}`);
  socket.onmessage = ({ data }) => window.heard.socket.push(data);
  socket.onclose = () => window.heard.ends.push('socket');
  const events = new EventSource(`${room}/-/events?token=${token}`);
  events.onmessage = ({ data }) => window.heard.events.push(data);
  events.onerror = () => window.heard.ends.push('events');
}

async function checkRoom(t, node, { prefix = '', quietSeconds = 0 } = {}) {
  const room = `${SITE}${prefix}/rooms/${STREAM}`;
  const token = sign({ sub: 'ann', play: [STREAM], room: ['read', 'chat'] });
  const page = await open(browser, `${node.name}-room`, `${SITE}${prefix}/healthz`);
  t.after(() => page.context().close());
  const heard = () => page.evaluate(() => window.heard);
  const bothHave = async (word) => {
    const { socket, events } = await heard();
    return [socket, events].every((messages) => messages.join().includes(word));
  };
  await page.evaluate(listen, { room, token });
  await until('both listeners are synced', () => bothHave('synced'), MESSAGE_TIMEOUT_MS);
  await sleep(quietSeconds * 1000);
  const sent = await request(`${room}?token=${token}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ kind: 'chat', id: '1', text: 'good morning' }),
  });
  assert.equal(sent.status, 200, sent.body);
  await until('both listeners have the message', () => bothHave('good morning'), MESSAGE_TIMEOUT_MS);
  assert.deepEqual((await heard()).ends, []);
}

for (const [name, proxy] of Object.entries(PROXIES)) {
  test(`behind ${name}`, async (t) => {
    const node = await startWith(t, name.toLowerCase(), BEHIND_A_PROXY);
    await startProxy(t, node, proxy);
    await publish(t, node);
    await t.test('the console signs in by HTTP/2 and changes a setting', (step) => checkConsole(step, node));
    await t.test('a client without credentials is no admin', () => checkNoAdmin(node));
    await t.test('a blocking reload and a hinted part arrive', checkLowLatencyHls);
    await t.test("a WHEP session has the client's address, and ends by its Location", () => checkWhep(node));
    await t.test("a quiet room's listeners stay connected, and get a message at once", (step) =>
      checkRoom(step, node, { quietSeconds: QUIET_SECONDS }),
    );
  });
}

const BALANCERS = [
  { option: 'send-proxy-v2', place: 'another machine', nodeAddress: NODE, network: '10.0.0.0/24' },
  { option: 'send-proxy', place: "the node's machine", nodeAddress: '127.0.0.1', network: '127.0.0.1' },
];

for (const { option, place, nodeAddress, network } of BALANCERS) {
  test(`behind a TCP load balancer with ${option} on ${place}`, async (t) => {
    const [config, recipe] = blocksOf('proxies.md', 'A TCP load balancer');
    const env = {
      ...tls.env,
      HEADWATER_HTTP__TLS__LISTEN: `${nodeAddress}:8443`,
      HEADWATER_RTMP__LISTEN: `${nodeAddress}:1935`,
    };
    const node = await startWith(t, option, '', { env });
    fs.writeFileSync(node.file, config.replace('10.0.0.0/24', network));
    execFileSync(BINARY, ['reload', '--api', node.url], { stdio: 'pipe' });
    // The node has port 1935 too, in the same network namespace.
    const bound = recipe.replaceAll('bind :', `bind ${PUBLIC}:`);
    await startProxy(t, node, haproxy(bound.replaceAll(NODE, nodeAddress).replaceAll('send-proxy-v2', option)));
    await publish(t, node, { host: PUBLIC, port: 1935 });
    await t.test("an RTMP publisher has the client's address", async () => {
      assert.equal(await addressOf(node, 'rtmp'), CLIENT);
    });
    await t.test("an HTTPS client's session has its address", () => checkWhep(node));
    await t.test('a client without credentials is no admin', () => checkNoAdmin(node));
    await t.test('the console signs in by HTTP/2 and changes a setting', (step) => checkConsole(step, node));
    await t.test('health checks cause no warning', () =>
      assert.doesNotMatch(node.program.log(1000), /WARN.*(PROXY|handshake)/),
    );
  });
}

/** The library adds the prefix to a session's path, and must not add it to what the proxy has rewritten. */
async function checkEmbeddedPlayer(t, prefix) {
  const html = `<script type="module" src="${SITE}${prefix}/sdk/headwater.js"></script>
    <headwater-player src="${SITE}${prefix}/${STREAM}" protocol="webrtc" autoplay muted></headwater-player>`;
  const shop = await serve(() => ({ type: 'text/html', body: html }));
  t.after(shop.stop);
  const page = await open(browser, 'proxies-embedded', shop.url);
  t.after(() => page.context().close());
  const player = page.locator('headwater-player');
  await until('it plays', () => player.evaluate(({ video }) => video.getVideoPlaybackQuality().totalVideoFrames > 10));
  const [deletion] = await Promise.all([
    page.waitForRequest((sent) => sent.method() === 'DELETE'),
    player.evaluate((element) => element.remove()),
  ]);
  assert.ok(deletion.url().startsWith(`${SITE}${prefix}/whep/${STREAM}/`), deletion.url());
}

test('below a path prefix', async (t) => {
  const prefix = '/video';
  const record = `[[record]]\nstreams = "${STREAM}"\nto = "${newFolder()}"\n`;
  const node = await startWith(t, 'prefix', BEHIND_A_PROXY + record);
  const [block] = blocksOf('proxies.md', 'Below a path prefix');
  const site = `server { listen 443 ssl http2; ssl_certificate cert.pem; ssl_certificate_key key.pem;\n${block}}`;
  await startProxy(t, node, nginx(site), `${prefix}/healthz`);
  await publish(t, node);
  const recording = await until('the stream has a recording', async () => {
    const { recordings } = await node.api('/api/v1/recordings');
    return recordings[0];
  });
  const token = sign({ play: [STREAM] });
  await t.test('a WHEP session ends by its Location', () => checkWhep(node, prefix));
  await t.test("a room's listeners get a message at once", (step) => checkRoom(step, node, { prefix }));
  await t.test('the embedded player plays, and ends its session', (step) => checkEmbeddedPlayer(step, prefix));
  const follow = async (route, headers = {}) => {
    const moved = await until(`${route} redirects`, async () => {
      const { status, location } = await request(prefix + route, { headers });
      assert.ok(location, `status ${status}`);
      return location;
    });
    assert.ok(moved.pathname.startsWith(`${prefix}/`), moved.href);
    return { url: moved, ...(await request(moved, { headers })) };
  };
  await t.test('the redirect to a DVR playlist keeps the prefix, and so do its variants', async () => {
    const { url, status, body } = await follow(`/hls/${STREAM}/index.m3u8?dvr=1m&token=${token}`);
    assert.equal(status, 200);
    assert.equal((await request(firstUri(body, url))).status, 200);
  });
  await t.test('the redirect for a range of a growing MP4 file keeps the prefix', async () => {
    const { status } = await follow(`${recording.download}?token=${token}`, { range: 'bytes=0-' });
    assert.equal(status, 206);
  });
});

/** Forwards a UDP port of `PUBLIC` to a port of `NODE`, with a socket for each client. */
async function forward(t, publicPort, nodePort) {
  const outside = dgram.createSocket('udp4');
  const insides = new Map();
  outside.on('message', (packet, { address, port }) => {
    const inside = insides.getOrInsertComputed(`${address}:${port}`, () =>
      dgram.createSocket('udp4', (reply) => outside.send(reply, port, address)),
    );
    inside.send(packet, nodePort, NODE);
  });
  await once(outside.bind(publicPort, PUBLIC), 'listening');
  t.after(() => {
    for (const socket of [outside, ...insides.values()]) socket.close();
  });
}

async function startBehindNat(t, name, config, { workers, binary }) {
  const env = { HEADWATER_WEBRTC__LISTEN: `${NODE}:8189`, HEADWATER_WEBRTC__WORKERS: String(workers) };
  const node = await startWith(t, name, config, { env, binary });
  for (let worker = 0; worker < workers; worker += 1) await forward(t, PUBLIC_WEBRTC_PORT + worker, 8189 + worker);
  return node;
}

/** Publishes a stream and plays it by WebRTC. Returns the UDP port that Chromium sends to. */
async function playedPort(t, node, stream) {
  await publish(t, node, { stream });
  const page = await open(browser, `${node.name}-play`, `${node.url}/play/${stream}?protocol=webrtc`, {
    before: keepConnections,
  });
  t.after(() => page.context().close());
  await waitForFrames(page, 'whep');
  const { protocol, port } = await page.evaluate(selectedPath);
  assert.equal(protocol, 'udp');
  return port;
}

const [, NAME_WITH_PORT] = blocksOf('configuration.md', 'Behind NAT or in a container');

for (const workers of [1, 2]) {
  test(`Chromium plays through a forwarded port of each worker, with workers = ${workers}`, async (t) => {
    const config = NAME_WITH_PORT.replace('hall.example.org', PUBLIC);
    const node = await startBehindNat(t, `nat-${workers}`, config, { workers });
    const played = new Set();
    // A stream's name decides which worker serves its first viewers.
    for (let number = 1; number <= 8 && played.size < workers; number += 1) {
      played.add(await playedPort(t, node, `live/cam-${number}`));
    }
    assert.deepEqual(played, new Set(Array.from({ length: workers }, (_, worker) => PUBLIC_WEBRTC_PORT + worker)));
  });
}

test('a public host name is followed to its new address, which it keeps while it is unknown', async (t) => {
  const folder = newFolder();
  const hosts = path.join(folder, 'hosts');
  const binary = path.join(folder, 'headwater');
  // Only the node sees this `/etc/hosts`.
  const script = `#!/usr/bin/env -S unshare --mount sh\nmount --bind ${hosts} /etc/hosts && exec "${BINARY}" "$@"\n`;
  fs.writeFileSync(binary, script, { mode: 0o755 });
  fs.writeFileSync(hosts, '203.0.113.8 hall.example.org\n');
  const node = await startBehindNat(t, 'nat-name', NAME_WITH_PORT, { workers: 1, binary });
  const logs = (pattern) => until(`the node logs ${pattern}`, () => pattern.test(node.program.log(1000)), 60_000);
  await logs(/clients are sent to.*203\.0\.113\.8/);
  fs.writeFileSync(hosts, `${PUBLIC} hall.example.org\n`);
  await logs(/clients are sent to.*203\.0\.113\.7/);
  assert.equal(await playedPort(t, node, 'live/moved'), PUBLIC_WEBRTC_PORT);
  fs.writeFileSync(hosts, '');
  await logs(/cannot look up a name/);
  assert.equal(await playedPort(t, node, 'live/kept'), PUBLIC_WEBRTC_PORT);
});
