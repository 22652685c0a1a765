// The player's handling of addresses, server lists and retry back-off.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isRelated } from '../../origin/web/js/address.js';
import { Route } from '../../origin/web/sdk/route.js';
import { Servers, baseOf } from '../../origin/web/sdk/servers.js';
import { parseDuration, parseSource } from '../../origin/web/sdk/source.js';
import { backOff } from '../../origin/web/sdk/waiting.js';
import { newWorld } from './fakes/world.mjs';

test("a player's address names its node and its stream", () => {
  const page = 'https://shop.example/sale';
  for (const [src, base, stream, token = null] of [
    ['https://live.example/auction/lot-7/', 'https://live.example', 'auction/lot-7'],
    ['/cam?jwt=abc', 'https://shop.example', 'cam', 'abc'],
    ['https://cdn.example/edge/hls/a/b/index.m3u8', 'https://cdn.example/edge', 'a/b'],
  ])
    assert.deepEqual(parseSource(src, page), { base, stream, token });
  for (const src of ['', 'https://live.example', 'https://', 'rtmp://live.example/a', 'https://live.example/a//b']) {
    assert.throws(() => parseSource(src, page), { code: 'bad-address' }, src);
  }
  assert.throws(() => parseSource('http://live.example/a', page), { code: 'insecure-source' });
  assert.deepEqual(['500ms', '1.5s', '800', 'soon', null].map(parseDuration), [500, 1500, 800, null, null]);
});

test("a recording's or a clip's address names what to play", () => {
  const parse = (src) => parseSource(src, 'https://shop.example/sale');
  for (const [src, path, query] of [
    ['/edge/vod/a/b/ID/index.m3u8?token=t', '/vod/a/b/ID/index.m3u8', {}],
    ['/edge/vod/a/b/clip.mp4?from=1&to=2&jwt=t', '/vod/a/b/clip.m3u8', { from: '1', to: '2' }],
    ['/edge/vod/a/b/-/~pass/index.m3u8?recording=ID&token=t', '/vod/a/b/-/~pass/index.m3u8', { recording: 'ID' }],
  ]) {
    const expected = { base: 'https://shop.example/edge', stream: 'a/b', token: 't', selection: { path, query } };
    assert.deepEqual(parse(src), expected);
  }
  assert.equal(parse('/hls/a/index.m3u8?dvr=10m').dvrMs, 600_000);
});

test('base URLs lose their trailing slash, and unusable ones are refused', () => {
  const page = 'http://a.example/play/x';
  for (const [text, base] of [
    ['http://b.example:8080/', 'http://b.example:8080'],
    [' https://b.example/edge/1/ ', 'https://b.example/edge/1'],
    ['b.example', null],
    ['ftp://b.example', null],
    ['http://u@b.example', null],
    ['javascript:alert(1)', null],
    ['http://b.example/?x=1', null],
    ['', null],
  ])
    assert.equal(baseOf(text, page), base, text);
  assert.equal(baseOf('http://b.example', 'https://a.example/play/x'), null, 'http under https');
});

test('a page on a named host accepts only servers in the same domain', () => {
  for (const [page, base, related] of [
    ['https://live.example.org/play/x', 'https://live.example.org:8443', true],
    ['https://live.example.org/play/x', 'https://eu-2.example.org', true],
    ['https://example.org/play/x', 'https://eu-2.example.org', true],
    ['https://live.example.org/play/x', 'https://evil.example', false],
    ['https://live.example.org/play/x', 'https://notexample.org', false],
    ['https://live.example.org/play/x', 'https://203.0.113.7', false],
    ['https://example.co.uk/play/x', 'https://evil.co.uk', false],
    ['https://live.example.co.uk/play/x', 'https://eu.example.co.uk', true],
    ['http://node1:8080/play/x', 'http://node2:8080', true],
    ['http://node1.lan:8080/play/x', 'http://node2.lan:8080', true],
    ['http://10.0.0.1:8080/play/x', 'http://10.0.0.2:8080', true],
    ['http://[::1]:8080/play/x', 'http://127.0.0.2:8080', true],
    ['http://localhost:8080/play/x', 'http://127.0.0.2:8080', true],
  ])
    assert.equal(isRelated(base, page), related, `${base} from ${page}`);
});

test('the back-off grows, is jittered, and is capped', () => {
  assert.deepEqual(
    [0, 1, 2, 9].map((tries) => backOff(tries, 1)),
    [250, 500, 1000, 5000],
  );
  assert.equal(backOff(3, 0), backOff(3, 1) / 2);
});

/** The address of the node that a viewer of the first of `nodes` would move to, or null. */
async function successorAmong(clock, nodes) {
  const urls = nodes.map(({ url }) => url);
  const successor = await clock.settle(new Route(new Servers(urls[0], urls)).successor(new Set()));
  return successor?.url ?? null;
}

test("a distant viewer finds a draining node's successor", async (t) => {
  const { clock, network, nodes } = newWorld(t, { nodes: 2 });
  // TCP, TLS and the request, with round trips of 200 ms.
  network.latencyMs = 300;
  nodes[0].isDraining = true;
  assert.equal(await successorAmong(clock, nodes), nodes[1].url);
});

test('a node that is dead, silent or behind an error page is no successor', async (t) => {
  const { clock, network, nodes } = newWorld(t, { nodes: 5 });
  const [draining, dead, silent, proxied, ready] = nodes;
  draining.isDraining = true;
  dead.kill();
  silent.suspend();
  network.hosts.set(proxied.url, { answer: () => new Response('<h1>Bad Gateway</h1>', { status: 502 }) });
  assert.equal(await successorAmong(clock, [draining, dead, silent, proxied]), null);
  assert.equal(await successorAmong(clock, nodes), ready.url);
});

test('a path prefix is marked in the address, or is that of the script’s node', () => {
  const parse = (path, scriptBase) => {
    const { base, stream } = parseSource(`https://site.example${path}`, 'https://shop.example', scriptBase);
    return [new URL(base).pathname, stream];
  };
  const script = 'https://site.example/hls';
  assert.deepEqual(parse('/a/b/-/live/cam/'), ['/a/b', 'live/cam']);
  assert.deepEqual(parse('/hls/live/cam', script), ['/hls', 'live/cam']);
  assert.deepEqual(parse('/hls/hls/cam/index.m3u8', script), ['/hls', 'cam']);
  assert.deepEqual(parse('/hls/-/cam', script), ['/hls', 'cam']);
  assert.deepEqual(parse('/hls2/cam', script), ['/', 'hls2/cam']);
  assert.deepEqual(parse('/hls/cam', 'https://other.example/hls'), ['/', 'hls/cam']);
});
