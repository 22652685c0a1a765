// Each publisher and each player of the matrix once, three rows at a time. The publishers stop midway and reconnect, half
// of them at another size. `tests/run long matrix` runs all combinations.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { runRow } from '../../matrix/cells.mjs';
import { PLAYERS } from '../../matrix/players.mjs';
import { PUBLISHERS } from '../../matrix/publishers.mjs';
import { servePlayers } from '../lib/players.mjs';
import { useFixture } from '../lib/fixture.mjs';

const fixture = useFixture('matrix');
before(async () => {
  fixture.players = await servePlayers();
});
after(() => fixture.players?.stop());

/** More rows starve each other on two slow cores. Each browser player starts beside lighter rows. */
const ROWS_AT_ONCE = 3;
/** Publishers and their players; with `larger` the publisher reconnects at another size. */
const ROWS = [
  ['ffmpeg-whip', ['hls.js']],
  ['ffmpeg-srt', ['whep (aiortc)'], { larger: true }],
  ['gstreamer-rtmp', ['gstreamer']],
  ['ffmpeg-ts', ['shaka'], { larger: true }],
  ['ffmpeg-rtmp', ['vlc']],
  ['gstreamer-srt', ['native', 'ffmpeg'], { larger: true }],
  ['gstreamer-whip', ['video.js (segments)']],
  ['chromium', ['mpv'], { larger: true }],
];

test('the rows cover every publisher and every player', () => {
  assert.deepEqual(ROWS.map(([publisher]) => publisher).sort(), Object.keys(PUBLISHERS).sort());
  assert.deepEqual(ROWS.flatMap(([, players]) => players).sort(), Object.keys(PLAYERS).sort());
});

test('players continue when their publisher reconnects', { concurrency: ROWS_AT_ONCE }, async (t) => {
  await Promise.all(
    ROWS.map(([publisher, players, options]) =>
      t.test(`${publisher} to ${players.join(' and ')}${options ? ', at another size' : ''}`, async () => {
        for (const { player, began, returned } of await runRow(fixture, publisher, players, options)) {
          assert.ok(began.ok, `${player}: ${began.why}`);
          assert.ok(returned.ok, `${player} after the reconnect: ${returned.why}`);
        }
      }),
    ),
  );
});
