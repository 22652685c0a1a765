// Failures while the library lists a recording that it is not playing.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Archive } from '../../origin/web/sdk/archive.js';
import { Preload } from '../../origin/web/sdk/preload.js';
import { Token } from '../../origin/web/sdk/token.js';

const SELECTION = { path: '/vod/a/clip.m3u8', query: {} };
const START = Date.parse('2027-01-01T00:00:00Z');
const RUNNING = `#EXTM3U
#EXT-X-TARGETDURATION:2
#EXT-X-MAP:URI="init.mp4"
#EXT-X-PROGRAM-DATE-TIME:2027-01-01T00:00:00.000Z
#EXTINF:2.000,
1.m4s
`;
const ENDED = `${RUNNING}#EXT-X-PROGRAM-DATE-TIME:2027-01-01T00:00:02.000Z\n#EXTINF:2.000,\n2.m4s\n#EXT-X-ENDLIST\n`;

for (const failing of ['video', 'audio']) {
  test(`a recording stays open while its ${failing}’s end cannot be listed, and ends at the next try`, async () => {
    let answer = () => RUNNING;
    const archive = new Archive(SELECTION, { request: async (path) => new Response(await answer(path)) }, new Token());
    archive.tracks = ['video', 'audio'].map((name) => ({ path: `/vod/a/-/${name}.m3u8?` }));
    const listings = await Promise.all(archive.tracks.map((track) => archive.listing(track)));
    answer = (path) => (path.includes(failing) ? Promise.reject(new Error('down')) : ENDED);
    await assert.rejects(archive.catchUp(), /down/);
    assert.deepEqual([archive.isComplete, archive.range.end], [false, START + 2000]);
    answer = () => ENDED;
    await archive.catchUp();
    assert.deepEqual([archive.isComplete, archive.range.end], [true, START + 4000]);
    for (const { segments } of listings) assert.equal(segments.length, 2);
  });
}

test('a preload whose token function fails gives nothing, and keeps the cause', async (t) => {
  t.mock.method(console, 'info', () => {});
  const preload = new Preload(SELECTION, null, new Token(() => Promise.reject(new Error('down'))));
  assert.deepEqual([await preload.archive, await preload.image(), preload.failure.message], [null, null, 'down']);
});
