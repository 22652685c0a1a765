// Access tokens of a real OpenID provider, the package oidc-provider, while its keys change.
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import Provider from 'oidc-provider';
import { publishRtmp } from '../lib/encoders.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'show/final';
const AUDIENCE = 'https://live.example.org';
const CLIENT = { client_id: 'shop', client_secret: 'a-secret-that-only-this-test-uses' };
const KEY_TYPES = {
  RS256: ['rsa', { modulusLength: 2048 }],
  ES256: ['ec', { namedCurve: 'P-256' }],
  EdDSA: ['ed25519'],
};

const port = await ports();
const issuer = `http://127.0.0.1:${port}`;
let server, endpoints, node, encoder;
/** What the provider adds to its next token. */
let extraClaims;

function newKey(alg = 'RS256') {
  const { privateKey } = generateKeyPairSync(...KEY_TYPES[alg]);
  return { ...privateKey.export({ format: 'jwk' }), alg, use: 'sig' };
}

async function stopProvider() {
  if (!server?.listening) return;
  server.close().closeAllConnections();
  await once(server, 'close');
}

/** Starts the provider anew. It publishes all of `keys`, and signs with the first. */
async function startProvider(...keys) {
  await stopProvider();
  const [{ alg }] = keys;
  const getResourceServerInfo = () => ({ scope: '', accessTokenFormat: 'jwt', jwt: { sign: { alg } } });
  const provider = new Provider(issuer, {
    jwks: { keys },
    clients: [
      { ...CLIENT, grant_types: ['client_credentials'], response_types: [], id_token_signed_response_alg: alg },
    ],
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: { enabled: true, getResourceServerInfo },
    },
    ttl: { ClientCredentials: 3600 },
    extraTokenClaims: () => extraClaims,
  });
  server = provider.listen(port, '127.0.0.1');
  await once(server, 'listening');
}

/** Keeps no connection, which a restart of the provider would break. */
async function askProvider(url, { headers, ...options } = {}) {
  const response = await fetch(url, { ...options, headers: { ...headers, connection: 'close' } });
  const body = await response.text();
  assert.equal(response.status, 200, body);
  return JSON.parse(body);
}

/** Gets a token that plays the stream, unless `claims` say otherwise. */
async function issue(claims = {}, resource = AUDIENCE) {
  extraClaims = { play: [STREAM], ...claims };
  const answer = await askProvider(endpoints.token_endpoint, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa(`${CLIENT.client_id}:${CLIENT.client_secret}`)}` },
    body: new URLSearchParams({ grant_type: 'client_credentials', resource }),
  });
  return answer.access_token;
}

/** Asks as through a proxy: the node's own machine needs no token for the API. */
async function statusOf(route, token) {
  const headers = { authorization: `Bearer ${token}`, 'x-forwarded-for': '198.51.100.7' };
  const response = await fetch(node.url + route, { headers });
  await response.arrayBuffer();
  return response.status;
}

const play = (token) => statusOf(`/hls/${STREAM}/index.m3u8`, token);
const readApi = (token) => statusOf('/api/v1/streams', token);
/** The node fetches the keys at most every two seconds. */
const untilItPlays = (token) => until('a token of the new key plays', async () => (await play(token)) === 200);

/** Gives the provider these keys, and returns a token of the first once the node accepts it. */
async function rotateTo(...keys) {
  await startProvider(...keys);
  const token = await issue();
  await untilItPlays(token);
  return token;
}

before(async () => {
  await startProvider(newKey());
  endpoints = await askProvider(`${issuer}/.well-known/openid-configuration`);
  node = await startNode('openid', {
    env: {
      HEADWATER_AUTH__JWKS: endpoints.jwks_uri,
      HEADWATER_AUTH__ISSUER: issuer,
      HEADWATER_AUTH__AUDIENCE: AUDIENCE,
    },
  });
  const token = await issue({ publish: ['show/*'] });
  encoder = publishRtmp('openid-encoder', node, `${STREAM}?token=${token}`, { size: '160x90' });
  await node.live(STREAM);
});

after(async () => {
  await encoder?.kill();
  await node?.kill();
  await stopProvider();
});

test('a token has the rights that it names, at the service that it names', async () => {
  assert.equal(await play(await issue()), 200);
  assert.equal(await play(await issue({ play: ['show/other'] })), 403);
  assert.equal(await statusOf(`/publish/${STREAM}/-/status`, await issue()), 403);
  assert.equal(await readApi(await issue()), 403);
  assert.equal(await readApi(await issue({ admin: true })), 200);
  assert.equal(await play(await issue({}, 'https://mail.example.org')), 401);
});

test('a granting claim of another type grants nothing, and the rest of the token works', async () => {
  for (const claims of [
    { admin: 'yes' },
    { admin: { realm: true } },
    { api: ['v2'] },
    { publish: true },
    { video: 'hd' },
  ]) {
    const token = await issue(claims);
    const statuses = [await play(token), await readApi(token), await statusOf(`/publish/${STREAM}/-/status`, token)];
    assert.deepEqual(statuses, [200, 403, 403], JSON.stringify(claims));
  }
  assert.equal(await play(await issue({ play: true })), 403);
});

test('a restricting claim of another type refuses the token', async () => {
  for (const claims of [
    { networks: { office: true } },
    { countries: 49 },
    { max_sessions: 'one' },
    { preview: 'yes' },
  ]) {
    assert.equal(await play(await issue(claims)), 401, JSON.stringify(claims));
  }
});

test('a new key works beside the old one, and a retired key stops working', async () => {
  const first = newKey();
  const second = newKey();
  const third = newKey('ES256');
  const tokens = [await rotateTo(first), await rotateTo(second, first)];
  assert.deepEqual(await Promise.all(tokens.map(play)), [200, 200]);
  tokens.push(await rotateTo(third, second));
  assert.deepEqual(await Promise.all(tokens.map(play)), [401, 200, 200]);
  assert.ok(encoder.alive, 'the session of a retired key continues');
});

test('while the provider is down, known keys work, and a new one does when it is back', async () => {
  const known = newKey('EdDSA');
  const unknown = newKey('EdDSA');
  await startProvider(unknown);
  const later = await issue();
  const earlier = await rotateTo(known);
  await stopProvider();
  const failures = () => node.program.log(Infinity).split('cannot fetch [auth] jwks').length;
  const failedBefore = failures();
  const statuses = new Set();
  await until('the node has tried to fetch the keys', async () => {
    statuses.add(await play(later));
    return failures() > failedBefore;
  });
  assert.deepEqual([...statuses], [401]);
  assert.equal(await play(earlier), 200);
  await startProvider(unknown, known);
  await untilItPlays(later);
});
