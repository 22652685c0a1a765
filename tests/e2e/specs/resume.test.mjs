// Downloads of a running recording are resumed with the bytes that they began with, or refused.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

test('a download is resumed after others from its address, and after a restart', async (t) => {
  const node = await startNode('resume', { env: { HEADWATER_RECORD: `[{streams="**",to="${scratchFolder()}"}]` } });
  t.after(() => node.kill());
  const encoder = publishRtmp('resume-encoder', node, 'live/show', { size: '160x90', gop: 30 });
  t.after(() => encoder.kill());
  const isLong = ({ start, end }) => Date.parse(end) - Date.parse(start) > 1500;
  const { download } = await until('it is recorded', async () =>
    (await node.api('/api/v1/recordings')).recordings.find(isLong),
  );
  async function get(program, range, query = '') {
    const response = await fetch(node.url + download + query, {
      headers: { 'user-agent': program, ...(range && { range }) },
    });
    return { status: response.status, body: Buffer.from(await response.arrayBuffer()) };
  }
  const restOf = ({ body }) => ({ status: 206, body: body.subarray(9) });

  const once = await get('once');
  const twice = await get('twice');
  await until('it has grown', async () => (await get('twice')).body.length > twice.body.length);
  assert.deepEqual(await get('once', 'bytes=9-'), restOf(once));
  const refused = await get('twice', 'bytes=9-');
  assert.equal(refused.status, 409);
  const query = `?${/until=\d+/.exec(refused.body)[0]}`;
  const anew = await get('twice', null, query);

  await node.program.kill();
  await node.restart();
  assert.deepEqual(await get('once', 'bytes=9-'), restOf(once));
  assert.deepEqual(await get('twice', 'bytes=9-', query), restOf(anew));

  // Downloads work although their list can be neither read nor written.
  await node.program.kill();
  fs.writeFileSync(`${node.data}/downloads.json`, '[[1');
  fs.mkdirSync(`${node.data}/downloads.new`);
  await node.restart();
  const last = await get('once');
  assert.deepEqual(await get('once', 'bytes=9-'), restOf(last));
  await until('both are logged', () =>
    /which downloads have begun.*cannot note a download/s.test(node.program.log(999)),
  );
});
