// The release's arm64 program under qemu, in a cluster with two of its amd64 program.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, waitForAudio, waitForFrames } from '../e2e/lib/browser.mjs';
import { loopedClip } from '../e2e/lib/clips.mjs';
import { publishRtmp, publishSrt, publishWhip } from '../e2e/lib/encoders.mjs';
import { assertTone, breaksIn, frameChecksums } from '../e2e/lib/frames.mjs';
import { startCluster, startNode } from '../e2e/lib/node.mjs';
import { download, downloadText } from '../e2e/lib/services.mjs';
import { until } from '../e2e/lib/wait.mjs';

const CLIP = { size: '320x180', rate: 15, gop: 15, tones: ['frequency=440'] };
const CLIP_FRAMES = 8 * CLIP.rate;
const PUBLISHERS = { rtmp: publishRtmp, srt: publishSrt, whip: publishWhip };

let browser, amd64, arm64, sent;
before(async () => {
  browser = await launch();
  amd64 = await startCluster('amd64', 2);
  const binary = path.join(import.meta.dirname, 'headwater-arm64');
  arm64 = await startNode('arm64', { binary, join: amd64[0], args: ['--name', 'arm64'] });
  const [, ...input] = loopedClip(CLIP).slice(0, -4);
  sent = await frameChecksums(`${input.join(' ')} -frames:v ${CLIP_FRAMES}`);
});
after(() => Promise.all([browser?.close(), ...[arm64, ...(amd64 ?? [])].map((node) => node?.kill())]));

async function publish(t, protocol, node) {
  const stream = `${protocol}/${node.name}`;
  const publisher = PUBLISHERS[protocol](`arm64-${protocol}-${node.name}`, node, stream, CLIP);
  t.after(() => publisher.stop());
  await node.live(stream);
  return stream;
}

/** Runs in the page: the samples of the next frames that the player presents, as I420. */
async function takeFrames(count) {
  const { video } = window.playerOf('whep');
  const frames = [];
  while (frames.length < count) {
    await new Promise((resolve) => video.requestVideoFrameCallback(resolve));
    const frame = new VideoFrame(video);
    const samples = new Uint8Array(frame.allocationSize());
    await frame.copyTo(samples);
    frame.close();
    frames.push(samples.toBase64());
  }
  return frames;
}

/** The names of the init section and of the parts that a node lists for a rendition. */
async function listedFiles(node, folder) {
  const playlist = await downloadText(`${node.url}${folder}/index.m3u8`);
  return [...playlist.matchAll(/^#EXT-X-(?:MAP|PART):.*URI="([^"]+)"/gm)].map(([, name]) => name);
}

test('the arm64 node becomes a voter of the amd64 cluster', async () => {
  await until('three origins vote', async () => {
    const { nodes } = await arm64.api('/api/v1/cluster');
    return nodes.filter(({ voter, state }) => voter && state === 'up').length === 3;
  });
});

for (const protocol of ['rtmp', 'srt']) {
  test(`it takes ${protocol}, and serves the frames that were sent by HLS and by WHEP`, async (t) => {
    const stream = await publish(t, protocol, arm64);
    const playlist = `${arm64.url}/hls/${stream}/index.m3u8`;
    await until('there is a segment', async () => (await frameChecksums(`-i ${playlist} -frames:v 1`)).length);
    const byHls = await frameChecksums(`-i ${playlist} -frames:v 60`);
    assert.equal(byHls.length, 60);
    assert.equal(breaksIn(byHls, sent, 'HLS'), 0);
    await assertTone(`-i ${playlist}`, 440);

    const page = await open(browser, `arm64-${protocol}`, `${arm64.url}/play/${stream}?protocol=webrtc`);
    t.after(() => page.context().close());
    await waitForFrames(page, 'whep');
    // The node transcodes it from AAC to Opus.
    await waitForAudio(page, 'whep');
    const frames = await page.evaluate(takeFrames, 45);
    const byWhep = frames.map((samples) => createHash('md5').update(samples, 'base64').digest('hex'));
    // A page may miss a frame that the player presents.
    assert.ok(breaksIn(byWhep, sent, 'WHEP') < byWhep.length / 4);
  });
}

// The Opus of a WHIP publisher is transcoded to AAC, which two processors could round differently.
for (const protocol of ['rtmp', 'whip']) {
  for (const owner of ['arm64', 'amd64']) {
    test(`both processors serve the same bytes in the parts of what ${owner} takes by ${protocol}`, async (t) => {
      const nodes = [arm64, amd64[0]];
      const stream = await publish(t, protocol, owner === 'arm64' ? arm64 : amd64[0]);
      const renditions = await until('there are video and audio', async () => {
        const master = await downloadText(`${arm64.url}/hls/${stream}/index.m3u8`);
        const found = new Set(master.match(/-\/[\w-]+(?=\/index\.m3u8)/g));
        return found.size >= 2 && found;
      });
      for (const rendition of renditions) {
        const folder = `/hls/${stream}/${rendition}`;
        const compared = new Set();
        while (compared.size < 30) {
          const names = await until(`both list new parts of ${rendition}`, async () => {
            const [one, other] = await Promise.all(nodes.map((node) => listedFiles(node, folder)));
            const fresh = new Set(one).intersection(new Set(other)).difference(compared);
            return fresh.size > 0 && fresh;
          });
          for (const name of names) {
            const [one, other] = await Promise.all(nodes.map((node) => download(`${node.url}${folder}/${name}`)));
            assert.ok(one.length > 0 && one.equals(other), `${folder}/${name}`);
            compared.add(name);
          }
        }
      }
    });
  }
}
