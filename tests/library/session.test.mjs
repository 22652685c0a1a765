// What the library concludes when it asks a node for its session, or gives it a fresh token.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { Pass } from '../../origin/web/sdk/pass.js';
import { NodeError, problem } from '../../origin/web/sdk/request.js';
import { Session } from '../../origin/web/sdk/session.js';
import { Token } from '../../origin/web/sdk/token.js';
import { neverAnswer } from './fakes/network.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

/** A peer connection that only negotiates. */
const idleConnection = () =>
  Object.assign(new EventTarget(), {
    createOffer: () => ({ sdp: 'v=0\r\n' }),
    setLocalDescription() {},
    setRemoteDescription() {},
    close() {},
  });

for (const [status, exists] of [
  [204, true],
  [404, false],
  [401, true],
  [502, null],
  ['no answer', null],
]) {
  test(`after ${status}, whether a session exists is ${exists ?? 'unknown'}`, async (t) => {
    const { clock, network, cluster, nodes } = newWorld(t);
    cluster.publish(STREAM);
    const session = new Session(idleConnection());
    await clock.settle(session.open(`${nodes[0].url}/whep/${STREAM}`, t.signal));
    network.intercept(/^GET /, status === 'no answer' ? neverAnswer : () => new Response(null, { status }));
    assert.equal(await clock.settle(session.exists()), exists);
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

/** Each starts to follow `token`. It takes its statuses from `answer`, and `inUse` is the token of its addresses. */
const HOLDERS = {
  async 'a WebRTC session'(t, token, answer) {
    const headers = { location: '/whep/a/1', link: '</whep/a/1/layer>; rel="urn:ietf:params:whep:ext:core:layer"' };
    t.mock.method(globalThis, 'fetch', async (url, { body }) => {
      if (!url.endsWith('/token')) return new Response('v=0', { status: 201, headers });
      const status = await answer(JSON.parse(body).token);
      if (status === 0) throw new TypeError('failed to fetch');
      return new Response(null, { status });
    });
    const session = new Session(idleConnection());
    await session.open('http://127.0.0.1/whep/a?token=old', t.signal);
    session.followToken(token);
    return { inUse: () => new URL(session.layers).searchParams.get('token'), end: () => session.end() };
  },
  'an HTTP pass'(t, token, answer) {
    const pass = new Pass();
    const ended = new AbortController();
    const load = async () => {
      const { value } = token;
      const status = await answer(value);
      if (status !== 200) throw new NodeError(status, '', 'it has failed', null);
      return `#EXTM3U\n-/~${value}/video/index.m3u8\n`;
    };
    pass.follow(token, load, ended.signal);
    return { inUse: () => /~(\w+)/.exec(pass.apply('-/~old/video/1.m4s'))[1], end: () => ended.abort() };
  },
};

for (const [name, start] of Object.entries(HOLDERS)) {
  /** Gives it the token `fresh`, in virtual time. */
  const renew = async (t, statusFor) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const warnings = t.mock.method(console, 'warn', () => {}).mock;
    const token = new Token('old');
    const asked = [];
    const holder = await start(t, token, (value) => {
      asked.push(value);
      return statusFor(value);
    });
    token.replace('fresh');
    const wait = async (seconds) => {
      for (let second = 0; second < seconds; second += 1) {
        t.mock.timers.tick(1000);
        await settle();
      }
    };
    return { ...holder, token, asked, warnings, wait };
  };

  for (const failure of [0, 429, 500, 503]) {
    test(`${name} gets its fresh token after two minutes of status ${failure}`, async (t) => {
      let status = failure;
      const { wait, inUse, asked, warnings } = await renew(t, () => status);
      await wait(120);
      assert.deepEqual([inUse(), asked.length < 40, warnings.callCount()], ['old', true, 1]);
      status = 200;
      await wait(10);
      assert.equal(inUse(), 'fresh');
    });
  }

  for (const refusal of [401, 403]) {
    test(`${name} keeps its old token after ${refusal}, and asks no more`, async (t) => {
      const { wait, inUse, asked, warnings } = await renew(t, () => refusal);
      await wait(60);
      assert.deepEqual([inUse(), asked, warnings.callCount()], ['old', ['fresh'], 1]);
    });
  }

  test(`${name} that has ended asks no more`, async (t) => {
    const { wait, end, asked } = await renew(t, () => 503);
    end();
    await wait(60);
    assert.deepEqual(asked, ['fresh']);
  });

  test(`${name} keeps the newest token when an older one is answered late`, async (t) => {
    const late = () => new Promise((resolve) => setTimeout(() => resolve(200), 3000));
    const { wait, inUse, token } = await renew(t, (value) => (value === 'fresh' ? late() : 200));
    token.replace('fresher');
    await wait(10);
    assert.equal(inUse(), 'fresher');
  });
}

/** A pass whose renewal is under way, at a node that takes only the pass `fresh`. */
function renewingPass(t) {
  t.mock.method(console, 'warn', () => {});
  const token = new Token('old');
  const pass = new Pass();
  const playlist = Promise.withResolvers();
  pass.follow(token, () => playlist.promise, t.signal);
  token.replace('fresh');
  const asked = [];
  const get = (path) =>
    pass.send(path, async (current) => {
      asked.push(current);
      if (!current.includes('~fresh')) throw new NodeError(403, '', 'too many sessions', null);
      return 'media';
    });
  return { playlist, asked, get };
}

test('a request that is refused while its pass is being replaced is sent again with the new one', async (t) => {
  const { playlist, asked, get } = renewingPass(t);
  const answer = get('-/~old/1.m4s');
  await settle();
  playlist.resolve('-/~fresh/index.m3u8');
  assert.equal(await answer, 'media');
  assert.deepEqual(asked, ['-/~old/1.m4s', '-/~fresh/1.m4s']);
});

for (const status of [403, 503]) {
  test(`a refusal stands if the request for a new pass gets ${status}`, async (t) => {
    const { playlist, asked, get } = renewingPass(t);
    const answer = get('-/~old/1.m4s');
    await settle();
    playlist.reject(new NodeError(status, '', 'it has failed', null));
    await assert.rejects(answer, /too many sessions/);
    assert.deepEqual(asked, ['-/~old/1.m4s']);
  });
}

test('a refused request without a pass waits for none', async (t) => {
  await assert.rejects(renewingPass(t).get('index.m3u8'), /too many sessions/);
});
