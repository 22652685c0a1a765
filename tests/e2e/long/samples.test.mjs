// The public samples of VAST, SCTE 35 and CPIX are read as other projects' parsers read them, or refused with the cause.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { after, before, test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { python, send, serve } from '../lib/services.mjs';
import { TARGET } from '../lib/tools.mjs';
import { report, until } from '../lib/wait.mjs';

const { VASTClient } = createRequire(import.meta.url)('@dailymotion/vast-client');
const SAMPLES = process.env.E2E_SAMPLES;
const BREAKS = '/api/v1/streams/live/ads/-/interstitials';
const MILESTONES = ['start', 'firstQuartile', 'midpoint', 'thirdQuartile', 'complete'];
const fixture = {};
const outcomes = {};

const count = (outcome) => (outcomes[outcome] = (outcomes[outcome] ?? 0) + 1);
const filesOf = (folder) =>
  fs.readdirSync(`${SAMPLES}/${folder}`, { recursive: true }).filter((name) => name.endsWith('.xml'));

before(async () => {
  fixture.server = await serve((request) => fixture.answer(request));
  const { url } = fixture.server;
  const keys = `keys="cpix:${url}",systems=["widevine","playready","fairplay","clearkey"]`;
  const env = {
    HEADWATER_ADS: `[{streams="**",vast="${url}/vast"}]`,
    HEADWATER_DRM: `[{streams="keys/rotating",rotate="1h",${keys}},{streams="keys/*",${keys}}]`,
  };
  fixture.node = await startNode('samples-node', { env });
  fixture.encoder = publishRtmp('samples-encoder', fixture.node, 'live/ads', { size: '160x90' });
  await fixture.node.live('live/ads');
});
after(async () => {
  await Promise.all([fixture.encoder?.kill(), fixture.node?.kill(), fixture.server?.stop()]);
  report('samples', outcomes);
});

/** Every wrapper leads to one inline sample, and every error report to this test's server. */
function vastSample(name) {
  return fs
    .readFileSync(`${SAMPLES}/VAST_Samples/${name}`, 'utf8')
    .replace(/(?<=<VASTAdTagURI>)[^]*?(?=<\/VASTAdTagURI>)/g, `${fixture.server.url}/inline`)
    .replace(/(?<=<Error>[^/]*)https?:\/\//g, `${fixture.server.url}/error/`);
}

function assertSameAd(ours, ad, linear) {
  const urls = (list = []) => [...new Set(list.map((one) => one.url ?? one).filter(Boolean))].sort();
  const expected = {
    impression: ad.impressionURLTemplates,
    error: ad.errorURLTemplates,
    click: linear.videoClickTrackingURLTemplates,
    ...Object.fromEntries(MILESTONES.map((event) => [event, linear.trackingEvents[event]])),
  };
  for (const [event, list] of Object.entries(expected))
    assert.deepEqual(urls(ours.trackers.filter(([name]) => name === event).map(([, url]) => url)), urls(list), event);
  assert.deepEqual(
    [ours.duration_ms, ours.link],
    [linear.duration * 1000, linear.videoClickThroughURLTemplate?.url || null],
  );
  assert.ok(linear.mediaFiles.some(({ fileURL }) => fileURL === ours.mp4));
}

for (const name of filesOf('VAST_Samples')) {
  test(`VAST: ${name}`, async () => {
    const { node, server } = fixture;
    fixture.answer = ({ url }) => ({ body: vastSample(url === '/vast' ? name : 'VAST 4.2 Samples/Inline_Simple.xml') });
    const logged = node.program.log(Infinity).length;
    const added = await (await send(node, 'POST', BREAKS, { duration: '2m', start: Date.now() + 60_000 })).json();
    await send(node, 'DELETE', `${BREAKS}/${added.id}`);
    const isFirstVersion = vastSample(name).includes('<VideoAdServingTemplate');
    const [ad] = isFirstVersion ? [] : (await new VASTClient().get(`${server.url}/vast`)).ads;
    const linear = ad?.creatives.find(({ type }) => type === 'linear');
    if (linear?.mediaFiles.some(({ mimeType }) => mimeType === 'video/mp4')) {
      assertSameAd(added.ads[0], ad, linear);
      return count('VAST read');
    }
    const cause = (isFirstVersion && 'is VAST 1') || (linear ? 'has no HLS or MP4 video' : 'is not linear');
    assert.deepEqual(added.ads, []);
    await until(cause, () => node.program.log(Infinity).slice(logged).includes(cause), 2000);
    return count(`VAST ${cause}`);
  });
}

/** The cues in what a test of scte35-go expects, in the form of the example `scte35`. */
function expectedCues(source) {
  const number = (text, name) => Number(new RegExp(`\\b(?:${name})[:(] *(?:\\w+\\()*(\\w+)`).exec(text)?.[1] ?? 0);
  const time = number(source, 'PTSTime|NewTimeSignal|NewSpliceInsertProgram');
  const pts = time ? (time + number(source, 'PTSAdjustment')) % 2 ** 33 : 'now';
  const line = (text, id, isOut, duration) =>
    `${number(text, id)} ${isOut ? 'out' : 'in'} ${pts} ${isOut ? Math.floor((number(text, duration) * 100) / 9) : 0}`;
  if (source.includes('SpliceInsert{'))
    return [line(source, 'SpliceEventID', /OutOfNetworkIndicator: +true/.test(source), 'Duration')];
  const ofAds = source
    .split('SegmentationDescriptor{')
    .filter((text) => /TypeID: +(35|53|.*(Break|Ad|PO)(Start|End)),/.test(text));
  return ofAds.map((text) => line(text, 'SegmentationEventID', /TypeID:.*Start/.test(text), 'SegmentationDuration'));
}

const cueSamples = fs.readFileSync(`${SAMPLES}/scte35-go/pkg/scte35/scte35_test.go`, 'utf8');
for (const [, name, base64, expected] of cueSamples.matchAll(
  /"(.*)": \{\s*binary: +"(.*)",\s*((?:err|expected):[^]*?)\n\t\t\},/g,
)) {
  test(`SCTE 35: ${name}`, () => {
    const input = Buffer.from(base64, 'base64');
    const isInvalid = expected.startsWith('err:');
    const ours = execFileSync(`${TARGET}/debug/examples/scte35`, { input, encoding: 'utf8' }).match(/.+/g) ?? [];
    const cues = isInvalid ? ['refused: its table id, length or checksum is wrong'] : expectedCues(expected);
    assert.deepEqual(ours.sort(), cues.sort());
    count(`SCTE 35 ${isInvalid ? 'damaged' : 'read'}`);
  });
}

/** The key that the node gets for a stream, in Base64, or why it gets none. */
async function keyOf(stream) {
  const id = createHash('sha256').update(`id ${stream}`).digest().subarray(0, 16).fill(0, 10);
  const answer = await send(fixture.node, 'POST', `/drm/clearkey?stream=${stream}`, {
    kids: [id.toString('base64url')],
  });
  const { keys, detail } = await answer.json();
  return detail ?? Buffer.from(keys[0].k, 'base64url').toString('base64');
}

for (const name of filesOf('cpix-test-vectors')) {
  test(`CPIX: ${name}`, async () => {
    const path = `${SAMPLES}/cpix-test-vectors/${name}`;
    const keys = JSON.parse(
      python(`
import json, xml.etree.ElementTree as tree
keys = tree.parse('${path}').findall('{*}ContentKeyList/{*}ContentKey')
print(json.dumps([[key.get('kid'), key.findtext('.//{*}PlainValue'), key.find('.//{*}EncryptedValue') is not None] for key in keys]))`),
    );
    const file = fs.readFileSync(path);
    const encoding = file[0] === 0xff ? 'utf16le' : 'utf8';
    // Each of its keys in turn gets the id that the node asks for.
    for (const [id, value, isEncrypted] of keys.length > 0 ? keys : [['none']]) {
      fixture.answer = ({ body }) => ({
        body: Buffer.from(file.toString(encoding).replaceAll(id, /kid="(.*?)"/.exec(body)[1]), encoding),
      });
      const cause =
        (keys.length === 0 && 'has no ContentKey') || (isEncrypted ? 'has an encrypted key' : 'without a PlainValue');
      const got = await keyOf(`keys/${name}-${id}`.slice(0, 64));
      assert.ok(value ? got === value.trim() : got.includes(cause), got);
      count(`CPIX key ${value ? 'read' : cause}`);
    }
  });
}

test('AWS’s SPEKE reference server understands the node’s requests, and the node its answers', async () => {
  const key = Buffer.alloc(16, 7).toString('base64');
  fixture.answer = ({ body }) => ({
    body: python(`
import collections, os, sys
from unittest.mock import Mock
sys.path.append('${SAMPLES}/speke-reference-server/src')
sys.dont_write_bytecode, os.environ = True, collections.defaultdict(str, PLAYREADY_CONTENT_KEY='${key}')
from key_server_common import ServerResponseBuilderV2
print(ServerResponseBuilderV2(${JSON.stringify(body)}, Mock(), Mock(key=lambda *_: bytes([7] * 16))).get_response()['body'])`).replace(
      /^[^<]*/,
      '',
    ),
  });
  assert.deepEqual([await keyOf('keys/fixed'), await keyOf('keys/rotating')], [key, key]);
});
