// The built-in player's handling of server lists, playlists and retry back-off, without a browser.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { since, span } from '../../../origin/web/js/loader.js';
import { backOff, baseOf, isRelated } from '../../../origin/web/js/servers.js';

test("a playlist's span covers its complete segments, skipped ones included", () => {
  const head = '#EXTM3U\n#EXT-X-PART-INF:PART-TARGET=0.2\n#EXT-X-MEDIA-SEQUENCE:7\n';
  const two = '#EXTINF:2.0,\n7.m4s\n#EXTINF:2.0,\n8.m4s\n#EXT-X-PART:DURATION=0.2,URI="9.0.m4s"\n';
  assert.deepEqual(span(head + two), { first: 7, last: 8 });
  assert.deepEqual(span(`${head}#EXT-X-SKIP:SKIPPED-SEGMENTS=10\n${two}`), { first: 7, last: 18 });
  const parts = '#EXT-X-PART:DURATION=0.2,URI="7.0.m4s"\n';
  assert.deepEqual(span(head + parts), { first: 7, last: 6 }, 'parts are not a complete segment');
});

test("another node's playlist is trimmed to start no earlier than the previous one", () => {
  const head = (first, discontinuity) => `#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:${first}\n`
    + `#EXT-X-DISCONTINUITY-SEQUENCE:${discontinuity}\n`;
  const map = (version) => `#EXT-X-MAP:URI="init-${version}.mp4"\n`;
  const segment = (number) => `#EXT-X-PART:DURATION=0.2,URI="${number}.0.m4s"\n#EXTINF:2.0,\n${number}.m4s\n`;
  const cut = '#EXT-X-DISCONTINUITY\n';
  const open = '#EXT-X-PART:DURATION=0.2,URI="9.0.m4s"\n';
  const whole = head(5, 3) + map(1) + segment(5) + cut + map(2) + segment(6) + segment(7) + segment(8) + open;
  assert.equal(since(whole, 5), whole);
  assert.equal(since(whole, 4), whole);
  assert.equal(since(whole, 9), whole, 'something must be left');
  assert.equal(since(whole, 7), head(7, 4) + map(2) + segment(7) + segment(8) + open);
  assert.equal(since(whole, 6), head(6, 3) + map(1) + cut + map(2) + segment(6) + segment(7) + segment(8) + open);
  const skip = (count) => `#EXT-X-SKIP:SKIPPED-SEGMENTS=${count}\n`;
  const delta = head(5, 3) + skip(2) + segment(7) + segment(8) + open;
  assert.equal(since(delta, 6), head(6, 3) + skip(1) + segment(7) + segment(8) + open);
  assert.equal(since(delta, 7), head(7, 3) + segment(7) + segment(8) + open);
  assert.equal(since(delta, 8), head(8, 3) + segment(8) + open);
});

test('base URLs lose their trailing slash, and unusable ones are refused', () => {
  const page = 'http://a.example/play/x';
  for (const [text, base] of [
    ['http://b.example:8080/', 'http://b.example:8080'],
    [' https://b.example/edge/1/ ', 'https://b.example/edge/1'],
    ['b.example', null], ['ftp://b.example', null], ['http://u@b.example', null],
    ['javascript:alert(1)', null], ['http://b.example/?x=1', null], ['', null],
  ]) assert.equal(baseOf(text, page), base, text);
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
  ]) assert.equal(isRelated(base, page), related, `${base} from ${page}`);
});

test('the back-off grows, is jittered, and is capped', () => {
  assert.deepEqual([0, 1, 2, 9].map((tries) => backOff(tries, 1)), [250, 500, 1000, 5000]);
  assert.equal(backOff(3, 0), backOff(3, 1) / 2);
});
