// The packed npm package in a fresh copy of the React example, which `tests/run` installs, and the size of the bundle.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { open } from '../lib/browser.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { download, serve } from '../lib/services.mjs';
import { OUT, report } from '../lib/wait.mjs';

const PROJECT = path.join(OUT, 'react');
/** What a page that plays live may load, gzipped. */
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
  const entries = ['', '/element', '/player', '/room', '/publisher'];
  const script = `for (const entry of ${JSON.stringify(entries)}) console.log(Object.keys(await import('@headwater/player' + entry)).join())`;
  assert.deepEqual(run('node', '--input-type=module', '-e', script).trim().split('\n'), [
    'HeadwaterPlayer,PLAYER_TEXTS,Player,PlayerError,Room',
    'HeadwaterPlayer',
    'Player,PlayerError',
    'PlayerError,Room',
    'HeadwaterPublisher,PUBLISHER_TEXTS,Publisher,PublisherError',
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

test('a page that plays live loads one small script', async () => {
  const page = await fixture.open('size', '/play/none?autoplay=0');
  const loaded = await page.evaluate(() =>
    performance.getEntriesByType('resource').map(({ name }) => new URL(name).pathname),
  );
  assert.deepEqual(
    loaded.filter((name) => name.startsWith('/sdk/')),
    ['/sdk/headwater.js'],
  );
  const bytes = gzipSync(await download(`${fixture.node.url}/sdk/headwater.js`), { level: 9 }).length;
  report('package-size', { bytes });
  assert.ok(bytes <= SCRIPT_BYTES_MAX, `${bytes} bytes`);
  await page.context().close();
});
