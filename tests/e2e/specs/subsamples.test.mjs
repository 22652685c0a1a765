// The node encrypts the same bytes of each frame as Shaka Packager does.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { ROOT, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { boxes, firstSegment, subsamples } from '../lib/segments.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { rareH264, rareH265 } from '../lib/slices.mjs';

const PACKAGER = `${ROOT}/tests/e2e/node_modules/shaka-packager/bin/packager-linux-${process.arch}`;
const KEY_ID = '00112233445566778899aabbccddeeff';
const KEY = '0f0e0d0c0b0a09080706050403020100';
const SCHEMES = ['cbcs', 'cenc'];
const folder = scratchFolder();

/** A fade makes encoders use weights. */
const encoded = (size, codec) => () => `-f lavfi -i testsrc2=s=${size}:r=30:d=1.2,fade=out:0:40 -g 30 ${codec}`;
const x264 = (options, more = '') =>
  encoded('320x192', `-c:v libx264 -x264-params scenecut=0:slices=3:${options} ${more}`);
const x265 = (size, options, more = '') =>
  encoded(
    size,
    `-c:v libx265 -preset superfast -x265-params log-level=error:scenecut=0:open-gop=0:slices=2:ctu=16:${options} ${more}`,
  );
const written = (format, group) => () => {
  fs.writeFileSync(`${folder}/raw`, Buffer.concat([group, group]));
  return `-r 30 -f ${format} -i ${folder}/raw -c copy -bsf:v setts=ts=N*3000:duration=3000`;
};

/** With the bytes that the longest header must exceed. */
const CASES = [
  ['h264-baseline', x264('cabac=0:bframes=0:weightp=0:8x8dct=0:no-deblock=1'), 3],
  ['h264-weights', x264('ref=16:weightp=2:bframes=3:b-adapt=0:b-pyramid=normal'), 16],
  ['h264-interlaced', x264('tff=1:cqm=jvt', '-pix_fmt yuv422p'), 4],
  ['h264-rare', written('h264', rareH264()), 64],
  ['h265-wavefronts', x265('64x2048', 'sao=1:weightp=1:weightb=1:ref=4:deblock=1,1'), 64],
  [
    'h265-444',
    x265('328x200', 'sao=0:temporal-mvp=0:tskip=1:scaling-list=default:bframes=0', '-pix_fmt yuv444p10le'),
    8,
  ],
  ['h265-rare', written('hevc', rareH265()), 64],
];

let node;
before(async () => {
  const rules = SCHEMES.map((scheme) => `{streams="${scheme}/*",scheme="${scheme}",keys="static:${KEY_ID}:${KEY}"}`);
  node = await startNode('subsamples', { env: { HEADWATER_DRM: `[${rules}]` } });
});
after(() => node?.kill());

function byShaka(clear, scheme, iv) {
  fs.writeFileSync(`${folder}/clear.mp4`, clear);
  const args = `in=${folder}/clear.mp4,stream=video,output=${folder}/shaka.mp4 --clear_lead 0 --protection_scheme ${scheme}
    --enable_raw_key_encryption --keys key_id=${KEY_ID}:key=${KEY} --iv ${iv.toString('hex')}`;
  execFileSync(PACKAGER, args.split(/\s+/), { stdio: 'pipe' });
  return fs.readFileSync(`${folder}/shaka.mp4`);
}

for (const [name, source, longest] of CASES) {
  test(`${name} has Shaka Packager’s subsamples and ciphertext`, async (t) => {
    ffmpeg(`${source()} ${folder}/${name}.ts`);
    const streams = ['clear', ...SCHEMES].map((kind) => `${kind}/${name}`);
    const outputs = streams.map(
      (stream) => `-c copy -f mpegts srt://127.0.0.1:${node.ports.srt}?streamid=publish:${stream}`,
    );
    const args = `-nostdin -re -stream_loop -1 -i ${folder}/${name}.ts ${outputs.join(' ')}`;
    const encoder = new Program(`subsamples-${name}`, 'ffmpeg', args.split(' '));
    t.after(() => encoder.kill());
    const [clear, cbcs, cenc] = await Promise.all(streams.map((stream) => firstSegment(node, stream, 'video')));
    for (const [scheme, ours, iv] of [
      ['cbcs', cbcs, cbcs.subarray(cbcs.indexOf('tenc') + 29).subarray(0, 16)],
      ['cenc', cenc, boxes(cenc, 'moof', 'traf', 'senc')[0].subarray(8, 16)],
    ]) {
      const theirs = byShaka(clear, scheme, iv);
      assert.deepEqual(subsamples(ours, scheme).map(String), subsamples(theirs, scheme).map(String), scheme);
      assert.ok(Buffer.concat(boxes(ours, 'mdat')).equals(Buffer.concat(boxes(theirs, 'mdat'))), scheme);
    }
    // After a frame's first slice, only a length and a header are clear.
    const headers = subsamples(cbcs, 'cbcs').flatMap((pairs) => pairs.slice(1).map(([bytes]) => bytes - 4));
    t.diagnostic(`${headers.length} later slices, with headers of up to ${Math.max(...headers)} bytes`);
    assert.ok(headers.length >= 29 && Math.max(...headers) > longest);
  });
}
