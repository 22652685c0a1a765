// What the library concludes when it asks a node for its session.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { problem } from '../../../origin/web/sdk/request.js';
import { Session } from '../../../origin/web/sdk/session.js';

/** A peer connection that only negotiates. */
const idleConnection = () =>
  Object.assign(new EventTarget(), {
    createOffer: () => ({ sdp: 'v=0\r\n' }),
    setLocalDescription() {},
    setRemoteDescription() {},
  });

for (const [status, exists] of [
  [204, true],
  [404, false],
  [401, true],
  [502, null],
  ['no answer', null],
]) {
  test(`after ${status}, whether a session exists is ${exists ?? 'unknown'}`, async (t) => {
    const server = http.createServer((request, response) => {
      if (request.method === 'POST') response.writeHead(201, { location: '/whep/a/1' }).end('v=0\r\n');
      else if (status !== 'no answer') response.writeHead(status).end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    const session = new Session(idleConnection());
    await session.open(`http://127.0.0.1:${server.address().port}/whep/a`, t.signal);
    assert.equal(await session.exists(), exists);
  });
}

test("a node's refusal reads as one sentence", async () => {
  const messageOf = async (body) => (await problem(Response.json(body, { status: 409 }))).message;
  assert.equal(await messageOf({ title: 'Shutting down', detail: 'try another' }), 'Shutting down: try another');
  assert.equal(
    await messageOf({ type: 'stream-busy', detail: 'stop it' }),
    'Another publisher is using this stream name: stop it',
  );
});
