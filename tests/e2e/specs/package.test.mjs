// The packed npm package in a fresh copy of the React example, which `tests/run` installs, and the size of the bundle.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { open } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { ROOT, startNode } from '../lib/node.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { download, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { OUT, report } from '../lib/wait.mjs';

const PROJECT = path.join(OUT, 'react');
/** What a page that plays live may load, as the node sends it. TCP's first two round trips carry that much. */
const SCRIPT_BYTES_MAX = 43_700;
const TYPES = { '.html': 'text/html', '.js': 'text/javascript' };

/** Every entry point. Each line after `@ts-expect-error` must fail to compile. */
const TYPED = `
import { Player, type PlayerError, type PlayerTexts } from '@headwater/player';
import { HeadwaterPlayer } from '@headwater/player/element';
import { Player as Alone } from '@headwater/player/player';
import { Publisher } from '@headwater/player/publisher';
import { Room } from '@headwater/player/room';
import type { Publisher as Served } from './served.js';

const element: HeadwaterPlayer = document.querySelector('headwater-player')!;
const player: Player = new Alone(element.video, { src: '', token: async () => 'a', language: 'de' });
const texts: Partial<PlayerTexts> = { 'not-live': 'Gleich' };
element.texts = texts;
element.token = () => fetch('/').then((response) => response.text());
element.addEventListener('error', ({ detail }) => detail satisfies PlayerError);
element.addEventListener('click', (event) => event.clientX);
player.addEventListener('time', ({ detail }) => player.seek(detail.seekable?.start ?? 0));
// @ts-expect-error
player.addEventListener('latency', ({ detail }) => detail.state);
const room = new Room({ src: '', player: element });
room.addEventListener('lot', ({ detail }) => room.bid(detail.lot, detail.minimum));
// @ts-expect-error
room.addEventListener('lot', ({ detail }) => detail.minimum.length);
const publisher = new Publisher({ src: '', stream: new MediaStream(), audio: 'music' });
publisher.addEventListener('error', ({ detail }) => detail.code === 'device-busy');
// @ts-expect-error
publisher.addEventListener('state', ({ detail }) => detail.state === 'playing');
export const stop = (served: Served) => served.stop();
`;

/** The components' types, and those of the elements in JSX. */
const TYPED_JSX = `
import { HeadwaterPlayer, HeadwaterPublisher, type HeadwaterPlayerElement } from '@headwater/player/react';
import { createRef } from 'react';

const ref = createRef<HeadwaterPlayerElement>();
ref.current?.goLive();
<HeadwaterPlayer ref={ref} className="a" style={{ width: 1 }} token={async () => 'a'} targetLatency="1s" autoplay>
  <p slot="overlay" />
</HeadwaterPlayer>;
<HeadwaterPlayer onError={({ detail }) => detail.code} onReplayData={({ detail }) => detail.track} src={null} />;
<HeadwaterPublisher stream={new MediaStream()} layers={2} onMedia={({ detail }) => detail.problems} />;
<headwater-player src="" target-latency="1s" onstate={({ detail }) => detail.state} />;
// @ts-expect-error
<HeadwaterPlayer onLatency={({ detail }) => detail.state} />;
// @ts-expect-error
<HeadwaterPublisher audio="loud" />;
`;

/** A page for the server and the browser. In the browser, `show(props)` hydrates it, and then renders it again. */
const RENDERED = `
import { HeadwaterPlayer, HeadwaterPublisher } from '@headwater/player/react';
import { StrictMode, createRef } from 'react';
import { flushSync } from 'react-dom';
import { hydrateRoot } from 'react-dom/client';
import { renderToString } from 'react-dom/server';

const player = createRef();
const publisher = createRef();
const events = [];

function page({ label, functionToken, ...props }) {
  const note = ({ type, detail }) => events.push([label, type, detail.state].join(' '));
  const token = functionToken && (async () => functionToken);
  return (
    <StrictMode>
      <HeadwaterPlayer ref={player} className="wide" hidden={false} autoplay texts={{ play: 'Los' }} token={token}
        drm={{ 'com.widevine.alpha': { getLicence: async () => new ArrayBuffer(0) } }}
        onState={note} onError={note} {...props}>
        <p slot="overlay">Lot 7</p>
      </HeadwaterPlayer>
      <HeadwaterPublisher ref={publisher} src={props.src} token={token} controls="none" videoMuted={props.muted} />
    </StrictMode>
  );
}

let root;
function show(props) {
  if (root) flushSync(() => root.render(props && page(props)));
  else root = hydrateRoot(document.querySelector('main'), page(props));
}

if (globalThis.document) Object.assign(window, { show, player, publisher, events });
else console.log(renderToString(page(JSON.parse(process.argv[2]))));
`;

const fixture = useFixture('package', { fullScale: true });

function run(program, ...args) {
  try {
    return execFileSync(program, args, { cwd: PROJECT, encoding: 'utf8', stdio: 'pipe' });
  } catch ({ stdout, stderr }) {
    return assert.fail(stdout + stderr);
  }
}

test('the package and the node’s types pass strict TypeScript, with typed events', async () => {
  fs.writeFileSync(path.join(PROJECT, 'typed.ts'), TYPED);
  // A project has one of the two, so only one may declare the elements.
  const served = (await download(`${fixture.node.url}/sdk/headwater.d.ts`)).toString();
  fs.writeFileSync(path.join(PROJECT, 'served.d.ts'), served.replace(/^declare global \{.*?^\}/ms, ''));
  for (const [module, resolution] of [
    ['esnext', 'bundler'],
    ['nodenext', 'nodenext'],
  ]) {
    run(
      'npx',
      ...`tsc --ignoreConfig --strict --noEmit --target es2022 --module ${module} --moduleResolution ${resolution} typed.ts`.split(
        ' ',
      ),
    );
  }
});

test('every entry point loads without a browser', () => {
  const entries = ['', '/element', '/player', '/room', '/publisher', '/react'];
  const script = `for (const entry of ${JSON.stringify(entries)}) console.log(Object.keys(await import('@headwater/player' + entry)).join())`;
  assert.deepEqual(run('node', '--input-type=module', '-e', script).trim().split('\n'), [
    'HeadwaterPlayer,PLAYER_TEXTS,Player,PlayerError,Room',
    'HeadwaterPlayer',
    'Player,PlayerError',
    'PlayerError,Room',
    'HeadwaterPublisher,PUBLISHER_TEXTS,Publisher,PublisherError',
    'HeadwaterPlayer,HeadwaterPublisher',
  ]);
});

test('the React example builds, publishes and plays', async (t) => {
  run('npm', 'run', 'build');
  const site = await serve(({ url }) => {
    const file = url.startsWith('/assets/') ? url : '/index.html';
    return { type: TYPES[path.extname(file)], body: fs.readFileSync(path.join(PROJECT, 'dist', file)) };
  });
  t.after(site.stop);
  const page = await open(fixture.browser, 'package', `${site.url}/?src=${fixture.node.url}/react`);
  await page.getByText('Viewer: waiting').waitFor();
  await page.getByRole('button', { name: 'Go live' }).click();
  for (const text of ['Studio: live', 'Viewer: playing', 'ms behind the camera']) await page.getByText(text).waitFor();
  await checkScreen(page, 'react');
  await page.context().close();
});

/** Bundles `source` with the React of `project`, in its development build, and returns the bundle's path. */
function bundle(project, source, platform) {
  const entry = path.join(project, 'entry.jsx');
  const output = path.join(project, `${platform}.cjs`);
  fs.writeFileSync(entry, source);
  const options = ['--bundle', '--jsx=automatic', `--platform=${platform}`, `--outfile=${output}`];
  run(path.join(ROOT, 'tests/lint/node_modules/.bin/esbuild'), entry, ...options);
  return output;
}

/** Opens the server's rendering of `props`, with the elements upgraded and nothing hydrated. */
async function openRendered(t, project, props) {
  const server = spawnSync('node', [bundle(project, RENDERED, 'node'), JSON.stringify(props)], { encoding: 'utf8' });
  assert.equal(server.stderr, '');
  const html = server.stdout.trim();
  const script = fs.readFileSync(bundle(project, RENDERED, 'browser'));
  const site = await serve(({ url }) => {
    if (url === '/page.js') return { type: 'text/javascript; charset=utf-8', body: script };
    return { type: 'text/html', body: `<!doctype html><main>${html}</main><script src="/page.js"></script>` };
  });
  t.after(site.stop);
  const page = await open(fixture.browser, 'package-rendered', 'about:blank');
  t.after(() => page.context().close());
  page.on('console', (message) => {
    const isProblem = ['error', 'warning'].includes(message.type());
    if (isProblem && !message.text().startsWith('Failed to load resource')) page.failures.push(message.text());
  });
  page.on('response', (response) => {
    // The node may see a player's connection close before it gets the last requests of that session.
    const isSessionGone = response.status() === 404 && /\/whep\/.+\/-\//.test(response.url());
    if (response.status() >= 400 && !isSessionGone) page.failures.push(`${response.status()} ${response.url()}`);
  });
  await page.goto(site.url);
  return { page, html };
}

/** A protected node with two live streams, and for each its `src` and a token for it alone. */
async function startProtectedStreams(t) {
  const node = await startNode('package-protected', { env: KEYS });
  t.after(() => node.kill());
  const start = async (name) => {
    const stream = `paid/${name}`;
    const target = `${stream}?token=${sign({ publish: [stream] })}`;
    const encoder = publishRtmp(`package-${name}`, node, target, { size: '320x180', rate: 15 });
    t.after(() => encoder.kill());
    await node.live(stream);
    return { src: `${node.url}/${stream}`, token: sign({ play: [stream], sub: 'ann' }) };
  };
  return [await start('first'), await start('second')];
}

for (const [version, project] of Object.entries({ 18: path.join(OUT, 'react-18'), 19: PROJECT })) {
  test(`the components pass strict TypeScript with React ${version}`, () => {
    const file = path.join(project, 'typed-jsx.tsx');
    fs.writeFileSync(file, TYPED_JSX);
    run('npx', ...'tsc --ignoreConfig --strict --noEmit --jsx react-jsx --moduleResolution bundler'.split(' '), file);
  });

  test(`React ${version} renders the components on a server, hydrates them and updates them`, async (t) => {
    const [first, second] = await startProtectedStreams(t);
    const props = { label: 'first', src: first.src, functionToken: first.token, muted: true, dvr: '0' };
    const { page, html } = await openRendered(t, project, props);
    const show = (next) => page.evaluate((given) => window.show(given), next);
    const plays = (label) => page.waitForFunction((event) => window.events.includes(event), `${label} state playing`);
    assert.equal(
      html,
      '<headwater-player class="wide"><p slot="overlay">Lot 7</p></headwater-player>' +
        '<headwater-publisher controls="none"></headwater-publisher>',
    );

    // The element may set this first. React would report an attribute that the server did not render.
    await page.locator('headwater-player').evaluate((one) => one.toggleAttribute('upright'));
    await show(props);
    await plays('first');
    const element = await page.evaluateHandle(() => window.player.current);
    const publisher = await page.evaluateHandle(() => window.publisher.current);
    assert.deepEqual(await element.evaluate(({ muted, texts }) => [muted, texts.play]), [true, 'Los']);
    assert.deepEqual(await publisher.evaluate(({ token, videoMuted }) => [typeof token, videoMuted]), [
      'function',
      true,
    ]);

    // Equal props, with new functions and objects, keep the player and the viewer's choices.
    const player = await element.getProperty('player');
    await element.evaluate((one) => Object.assign(one, { muted: false, quality: '180p' }));
    await show(props);
    const kept = await element.evaluate((one, before) => [one.player === before, one.muted, one.quality], player);
    assert.deepEqual(kept, [true, false, '180p']);

    // Each stream gets only its own token, whether that is a string or a function.
    await show({ label: 'string', ...second, muted: true, controls: 'none', poster: 'none', title: 'Lot 8' });
    await plays('string');
    await show({ label: 'function', src: first.src, functionToken: first.token });
    await plays('function');
    const removed = await element.evaluate((one) => [
      one.muted,
      one.controls,
      one.poster,
      one.title,
      one.hasAttribute('dvr'),
    ]);
    assert.deepEqual(removed, [false, '', '', '', false]);

    await show(null);
    assert.equal(await element.evaluate((one) => one.state), 'idle');
    const events = await page.evaluate(() => window.events);
    assert.deepEqual(
      events.filter((event) => event.includes('error')),
      [],
    );
    assert.notEqual(events.at(-1), 'function state idle', 'no handler is called after unmounting');
    assert.deepEqual(page.failures, []);
  });
}

test('a bundle has only the components that it imports', () => {
  const tagsIn = (source) => {
    const script = fs.readFileSync(bundle(PROJECT, source, 'browser'), 'utf8');
    return ['headwater-player', 'headwater-publisher'].filter((tag) => script.includes(tag));
  };
  assert.deepEqual(tagsIn("export { HeadwaterPlayer } from '@headwater/player/react'"), ['headwater-player']);
  assert.deepEqual(tagsIn("export { HeadwaterPublisher } from '@headwater/player/react'"), ['headwater-publisher']);
  assert.deepEqual(tagsIn("import '@headwater/player/react'"), []);
});

test('a page that plays live loads one small script', async () => {
  const page = await fixture.open('size', '/play/none?autoplay=0');
  const loaded = await page.evaluate(() =>
    performance.getEntriesByType('resource').map(({ name }) => new URL(name).pathname),
  );
  assert.deepEqual(
    loaded.filter((name) => name.startsWith('/sdk/')),
    ['/sdk/headwater.js'],
  );
  const url = `${fixture.node.url}/sdk/headwater.js`;
  const bytes = await page.evaluate((name) => performance.getEntriesByName(name)[0].encodedBodySize, url);
  // Browsers ask for Brotli only by HTTPS and on their own machine.
  report('package-size', { bytes, gzipped: gzipSync(await download(url), { level: 9 }).length });
  assert.ok(bytes > 0 && bytes <= SCRIPT_BYTES_MAX, `${bytes} bytes`);
  await page.context().close();
});
