// Encrypted streams, with ClearKey licences. Widevine, PlayReady and FairPlay need their vendors' systems, so only their
// signalling is checked, and the key server is a stand-in that answers as SPEKE 2.0 says.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { launch, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { eventOf, openSite } from '../lib/library.mjs';
import { startNode } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { firstSegment } from '../lib/segments.mjs';
import { checksums, download, downloadText, scratchFolder, send, serve } from '../lib/services.mjs';
import { KEY, answerCpix } from '../lib/speke.mjs';
import { STATIC_FFMPEG } from '../lib/tools.mjs';
import { until } from '../lib/wait.mjs';

const KEY_ID = '00112233445566778899aabbccddeeff';
const SMALL = { size: '320x180', gop: 30, more: ['-b:v', '300k'] };
/** Players decode more slowly than real time on a busy machine. */
const PERIODS_TIMEOUT_MS = 90_000;
const fixture = { keyAnswer: null };
const folder = scratchFolder();

before(async () => {
  [fixture.browser, fixture.players, fixture.keys] = await Promise.all([
    launch(),
    servePlayers(),
    serve((request) => fixture.keyAnswer ?? answerCpix(request)),
  ]);
  fixture.access = await serve(({ body }) => ({
    status: JSON.parse(body).action === 'publish' || JSON.parse(body).token === 'paid' ? 200 : 403,
  }));
  const rules = ['cbcs', 'cenc'].flatMap((scheme) => [
    `{streams="rotating/${scheme}",scheme="${scheme}",rotate="5s"}`,
    `{streams="static/${scheme}",scheme="${scheme}",keys="static:${KEY_ID}:${KEY}"}`,
  ]);
  fixture.origin = await startNode('protect-origin', {
    env: {
      HEADWATER_DRM: `[${rules},{streams="vendor/*",keys="cpix:${fixture.keys.url}",headers=["x-api-key: 7"]},{streams="paid/*"}]`,
      HEADWATER_AUTH__WEBHOOK: fixture.access.url,
      HEADWATER_AUTH__RULES: '[{streams=["rotating/*","static/*","vendor/*","clear/*"],play="anyone"}]',
    },
  });
  // It has no [[drm]] of its own.
  fixture.node = await startNode('protect-relay', { join: fixture.origin, relay: true });
});
after(async () => {
  await fixture.browser?.close();
  for (const server of [fixture.players, fixture.keys, fixture.access]) server?.stop();
  for (const node of [fixture.node, fixture.origin]) await node?.kill();
});

async function publish(t, stream, options = SMALL) {
  const encoder = publishRtmp(`protect-${stream.replace('/', '-')}`, fixture.origin, stream, options);
  t.after(() => encoder.kill());
  await fixture.origin.live(stream);
}

for (const scheme of ['cbcs', 'cenc']) {
  test(`${scheme} plays through key rotations in hls.js, Shaka and the library, from a relay`, async (t) => {
    const stream = `rotating/${scheme}`;
    await publish(t, stream);
    const { url } = fixture.node;
    await until(
      'three segments',
      async () => (await downloadText(`${url}/hls/${stream}/-/video/index.m3u8`)).split('#EXTINF').length > 3,
    );
    const licences = `${url}/drm/clearkey`;
    const watch = async (name, address) => {
      const page = await openPlayer(fixture.browser, fixture.players, name);
      t.after(() => page.context().close());
      const keys = new Set();
      page.on('request', (request) => {
        if (request.url() === licences && request.postData()) keys.add(request.postDataJSON().kids[0]);
      });
      await page.evaluate(
        ([player, source, licenseUrl]) => {
          window.hlsConfig = { emeEnabled: true, drmSystems: { 'org.w3.clearkey': { licenseUrl } } };
          window.shakaConfig = { drm: { servers: { 'org.w3.clearkey': licenseUrl } } };
          return window.play(player, source);
        },
        [name, address, licences],
      );
      await until(
        `${name} plays ${address} for two periods`,
        async () => {
          const counts = await page.evaluate(() => window.counts());
          if (counts.video < 330 || !counts.audio || keys.size < 3)
            throw new Error(JSON.stringify({ ...counts, keys: keys.size }));
          return true;
        },
        PERIODS_TIMEOUT_MS,
      );
      await page.close();
    };
    // Two at a time: with four players on two cores, Shaka falls out of the playlist.
    await Promise.all([
      watch('shaka', `${url}/hls/${stream}/index.m3u8`),
      watch('shaka', `${url}/dash/${stream}/manifest.mpd`),
    ]);
    const page = await openSite(fixture, scheme, { src: `${url}/${stream}` });
    t.after(() => page.context().close());
    const [{ stats }] = await Promise.all([
      waitForFrames(page, 'whep', { frames: 330, timeoutMs: PERIODS_TIMEOUT_MS }),
      // By now its playlist has several keys.
      watch('hls.js', `${url}/hls/${stream}/index.m3u8`),
    ]);
    assert.deepEqual([stats.protocol, stats.reconnects], ['http', 0]);
    assert.ok((await page.evaluate(() => window.playerOf().video.webkitAudioDecodedByteCount)) > 0);
  });

  test(`ffmpeg decodes ${scheme} with its key alone, and every node has the same bytes`, async (t) => {
    // Without threads, both encoders make the same frames.
    const options = { ...SMALL, more: [...SMALL.more, '-threads', '1', '-slices', '3'] };
    await Promise.all([`static/${scheme}`, `clear/${scheme}`].map((stream) => publish(t, stream, options)));
    for (const [rendition, map] of [
      ['video', '0:v'],
      ['audio', '0:a'],
    ]) {
      const [relayed, encrypted, clear] = await Promise.all(
        [
          [fixture.node, 'static'],
          [fixture.origin, 'static'],
          [fixture.origin, 'clear'],
        ].map(([node, kind]) => firstSegment(node, `${kind}/${scheme}`, rendition)),
      );
      assert.ok(relayed.equals(encrypted));
      assert.ok(
        encrypted.includes(Buffer.from(`1077efecc0b24d02ace33c1e52e2fb4b00000001${KEY_ID}`, 'hex')),
        'the common pssh',
      );
      const decoded = (bytes, key) => {
        fs.writeFileSync(`${folder}/segment.mp4`, bytes);
        try {
          return checksums(`${key ? `-decryption_key ${key} ` : ''}-i ${folder}/segment.mp4`, {
            map,
            program: STATIC_FFMPEG,
          });
        } catch {
          return [];
        }
      };
      const original = decoded(clear);
      assert.ok(original.length >= 30);
      assert.deepEqual(decoded(encrypted, KEY), original);
      for (const wrong of [null, KEY_ID])
        assert.deepEqual(
          decoded(encrypted, wrong).filter((sum) => original.includes(sum)),
          [],
        );
    }
  });
}

test('only a viewer who may play gets a licence, and no one gets the stream in the clear', async (t) => {
  const { node } = fixture;
  await publish(t, 'paid/show');
  const playlist = await until('a playlist', () =>
    downloadText(`${node.url}/hls/paid/show/-/video/index.m3u8?token=paid`),
  );
  const kids = [
    Buffer.from(/KEYID=0x(\w+),KEYFORMAT="org.w3.clearkey"/.exec(playlist)[1], 'hex').toString('base64url'),
  ];
  const statuses = await Promise.all(
    [
      ['?token=paid', { kids }],
      ['?token=other', { kids }],
      ['', { kids }],
      ['?token=paid', { kids: ['A'.repeat(22)] }],
      ['', {}],
    ].map(async ([query, body]) => (await send(node, 'POST', `/drm/clearkey${query}`, body)).status),
  );
  assert.deepEqual(statuses, [200, 403, 401, 404, 400]);
  const whep = await fetch(`${node.url}/whep/paid/show?token=paid`, {
    method: 'POST',
    headers: { 'content-type': 'application/sdp' },
    body: 'v=0',
  });
  assert.deepEqual([whep.status, (await whep.json()).type], [403, 'stream-protected']);
  const thumbnail = await fetch(`${node.url}/api/v1/streams/paid/show/-/thumbnail.jpg?token=paid`, {
    headers: { 'x-forwarded-for': '192.0.2.1' },
  });
  assert.equal(thumbnail.status, 403);

  const refusing = await serve(() => ({ status: 403 }));
  t.after(() => refusing.stop());
  const page = await openSite(
    fixture,
    'unlicensed',
    { src: `${node.url}/paid/show`, token: 'paid' },
    {
      before: `new MutationObserver(() => { const player = document.querySelector('headwater-player'); if (player && !player.drm) player.drm = { 'org.w3.clearkey': '${refusing.url}' }; })
      .observe(document, { childList: true, subtree: true })`,
    },
  );
  t.after(() => page.context().close());
  await eventOf(page, 'error', { code: 'no-licence' });
  assert.deepEqual(await page.evaluate(() => window.seen.frames), []);
});

test('a stream waits for its key server, and then signals the vendors’ systems', async (t) => {
  const index = `${fixture.node.url}/hls/vendor/show/index.m3u8`;
  fixture.keyAnswer = { status: 503 };
  await publish(t, 'vendor/show');
  const short = `<CPIX><ContentKey kid="${KEY_ID}"><PlainValue>AAAA</PlainValue></ContentKey></CPIX>`;
  for (const [answer, cause] of [
    [{ status: 503 }, /answers 503/],
    [{ body: short }, /other than 16 bytes/],
  ]) {
    fixture.keyAnswer = answer;
    await until(`the refusal ${cause}`, async () => {
      const { type, detail } = await (await fetch(index)).json();
      return type === 'key-unavailable' && cause.test(detail);
    });
  }
  fixture.keyAnswer = null;
  await until('the stream starts', () => download(index));
  const playlist = await downloadText(index.replace('index', '-/video/index'));
  assert.deepEqual(
    [...playlist.matchAll(/KEYFORMAT="([^"]+)"/g)].map(([, format]) => format),
    ['urn:uuid:edef8ba9-79d6-4ace-a3c8-27dcd51d21ed', 'com.microsoft.playready', 'com.apple.streamingkeydelivery'],
  );
  assert.match(playlist, /URI="skd:\/\/vendor.test\/42"/);
  const [, id] = /KEYID=0x(\w+)/.exec(playlist);
  // hls.js reads the key's id out of PlayReady's own data.
  const page = await openPlayer(fixture.browser, fixture.players, 'hls.js');
  t.after(() => page.context().close());
  const read = await page.evaluate(
    (address) =>
      new Promise((resolve) => {
        const hls = new window.Hls({ emeEnabled: true });
        hls.once('hlsLevelLoaded', (_, { details }) => {
          const key = details.fragments[0].levelkeys['com.microsoft.playready'];
          key.keyId = null;
          resolve([...key.getDecryptData(0, {}).keyId]);
        });
        hls.loadSource(address);
      }),
    index,
  );
  assert.equal(Buffer.from(read).toString('hex').toUpperCase(), id);
  const manifest = await downloadText(`${fixture.node.url}/dash/vendor/show/manifest.mpd`);
  assert.match(manifest, /value="cbcs" cenc:default_KID[^]*urn:uuid:edef8ba9[^]*urn:uuid:9a04f079/);
  assert.deepEqual(
    ['x-speke-version', 'x-api-key'].map((name) => fixture.keys.requests[0].headers[name]),
    ['2.0', '7'],
  );
  const licence = await send(fixture.node, 'POST', '/drm/clearkey', {
    kids: [Buffer.from(id, 'hex').toString('base64url')],
  });
  assert.equal(licence.status, 404, 'a vendor’s key is never given out');
});
