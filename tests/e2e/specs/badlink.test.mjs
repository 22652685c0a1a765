// SRT over a link with 3 % loss and up to 30 ms of jitter in each direction: a reader behind the node gets every
// frame. `tests/run long badlink` runs it for longer.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { test } from 'node:test';
import { badLink } from '../lib/badlink.mjs';
import { publishSrt } from '../lib/encoders.mjs';
import { secondsOr } from '../lib/options.mjs';
import { Program } from '../lib/processes.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { OUT, report } from '../lib/wait.mjs';

const SECONDS = secondsOr(15);
const RATE = 30;
const fixture = useFixture('badlink');

/** Reads a counter from the node's metrics. */
async function counter(name) {
  const text = await (await fetch(`${fixture.node.url}/metrics`)).text();
  const line = text.split('\n').find((one) => one.startsWith(`${name} `));
  return Number(line?.split(' ').at(-1) ?? 0);
}

test('SRT over a bad link loses no frame', { timeout: (SECONDS + 60) * 1000 }, async () => {
  const link = await badLink(fixture.node.ports.srt, { lossPercent: 3, jitterMs: 30 });
  const through = { ports: { srt: link.port } };
  // Enough latency for many retransmissions, even if the machine stalls.
  const encoder = fixture.keep(publishSrt('badlink-encoder', through, 'bad', { latencyMs: 2000 }));
  await fixture.node.live('bad');
  const file = path.join(OUT, 'badlink.ts');
  const reader = fixture.keep(
    new Program('badlink-reader', 'ffmpeg', [
      '-hide_banner',
      '-nostdin',
      '-y',
      '-loglevel',
      'error',
      '-i',
      `srt://127.0.0.1:${fixture.node.ports.srt}?streamid=request:bad`,
      '-t',
      String(SECONDS),
      '-c',
      'copy',
      file,
    ]),
  );
  assert.equal(await reader.exited, '0', reader.log());
  await encoder.kill();
  const counts = link.counts();
  link.close();

  const output = execFileSync(
    'ffprobe',
    ['-v', 'error', '-select_streams', 'v:0', '-show_entries', 'packet=dts_time', '-of', 'csv=p=0', file],
    { encoding: 'utf8' },
  );
  const times = output.split('\n').map(parseFloat).filter(Number.isFinite);
  const gaps = times
    .slice(1)
    .map((time, n) => time - times[n])
    .filter((step) => Math.abs(step - 1 / RATE) > 0.002);
  const lost = await counter('headwater_srt_packets_lost_total');
  const dropped = await counter('headwater_srt_packets_dropped_total{direction="in"}');
  report('badlink', {
    seconds: SECONDS,
    frames: times.length,
    gaps: gaps.length,
    ...counts,
    lostAndRecovered: lost,
    givenUp: dropped,
  });
  assert.ok(counts.dropped > counts.passed * 0.02, `the link dropped only ${counts.dropped}`);
  assert.ok(lost > 0, 'the node noticed the loss');
  assert.equal(dropped, 0, 'the node recovered every packet');
  assert.deepEqual(gaps, [], 'frames follow each other without a gap');
  assert.ok(times.length >= (SECONDS - 1) * RATE, `${times.length} frames in ${SECONDS} s`);
});
