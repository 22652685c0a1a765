// The packed npm package in a fresh copy of the Next.js example, which `tests/run long next` installs.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { open } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { ports } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { downloadText } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { OUT, until } from '../lib/wait.mjs';

const PROJECT = path.join(OUT, 'next');
const STREAM = 'show/final';
const [, SECRET] = /secret="(.+)"/.exec(KEYS.HEADWATER_AUTH__KEYS);
const START_TIMEOUT_MS = 120_000;

/** A Server Component may use the player directly, with a token that is a string. */
const SERVER_COMPONENT = `
import { HeadwaterPlayer } from '@headwater/player/react';
import { NODE_URL, STREAM } from '../stream';

export default async function Page({ searchParams }: { searchParams: Promise<{ token: string }> }) {
  const { token } = await searchParams;
  return <HeadwaterPlayer src={NODE_URL + '/' + STREAM} token={token} autoplay muted />;
}
`;

const fixture = useFixture('next', { env: KEYS });

function runNext(command, ...options) {
  const program = path.join(PROJECT, 'node_modules/next/dist/bin/next');
  const env = { NEXT_TELEMETRY_DISABLED: '1', NODE_URL: fixture.node.url, TOKEN_KEY_ID: 'k', TOKEN_SECRET: SECRET };
  return new Program(`next-${command}`, process.execPath, [program, command, PROJECT, ...options], env);
}

/** Runs `next start` or `next dev` until the test ends, and returns its address. */
async function startSite(t, command) {
  const port = await ports();
  const server = runNext(command, '--hostname', '127.0.0.1', '--port', String(port));
  t.after(() => server.stop());
  const url = `http://127.0.0.1:${port}`;
  await until(`next ${command} answers`, () => downloadText(url), START_TIMEOUT_MS);
  return url;
}

/** Plays `url`, and returns the page and the addresses that it has requested. */
async function play(t, url) {
  const page = await open(fixture.browser, 'next', 'about:blank');
  t.after(() => page.context().close());
  const requested = [];
  const problems = [];
  page.on('request', (request) => requested.push(request.url()));
  page.on('response', (response) => {
    if (response.status() >= 400) problems.push(`${response.status()} ${response.url()}`);
  });
  page.on('console', (message) => {
    if (['error', 'warning'].includes(message.type())) problems.push(message.text());
  });
  await page.goto(url);
  const hasPlayed = () =>
    document.querySelector('headwater-player').video?.getVideoPlaybackQuality().totalVideoFrames > 30;
  await page.waitForFunction(hasPlayed);
  assert.deepEqual([...problems, ...page.failures], [], 'no hydration error, and no refused request');
  return { page, requested };
}

test('the stream is live, and protected', async () => {
  const { node } = fixture;
  const name = `${STREAM}?token=${sign({ publish: [STREAM] })}`;
  fixture.keep(publishRtmp('next-encoder', node, name, { size: '320x180', rate: 15 }));
  await node.live(STREAM);
  const refusal = await fetch(`${node.url}/hls/${STREAM}/index.m3u8`);
  assert.equal(refusal.status, 401);
});

test('the project builds with strict TypeScript, and without the publisher', async () => {
  const folder = path.join(PROJECT, 'app/direct');
  fs.mkdirSync(folder, { recursive: true });
  fs.writeFileSync(path.join(folder, 'page.tsx'), SERVER_COMPONENT);
  const build = runNext('build');
  assert.equal(await build.exited, '0', build.log());

  const files = fs.globSync(path.join(PROJECT, '.next/static/**/*.js'));
  const scripts = files.map((file) => fs.readFileSync(file, 'utf8')).join();
  assert.ok(scripts.includes('headwater-player'));
  assert.ok(!scripts.includes('headwater-publisher'));
});

// Only the development server runs StrictMode's checks, and reports attributes that differ at hydration.
for (const command of ['start', 'dev']) {
  test(`next ${command} renders the player, which plays with a token of the route handler`, async (t) => {
    const url = await startSite(t, command);
    assert.match(await downloadText(url), /<headwater-player class="rounded"/);
    const { page, requested } = await play(t, url);
    await page.getByText('Viewer: playing').waitFor();
    assert.equal(requested.filter((address) => address === `${url}/token`).length, 1);
  });
}

test('a Server Component renders the player', async (t) => {
  const url = await startSite(t, 'start');
  await play(t, `${url}/direct?token=${sign({ play: [STREAM] })}`);
});
