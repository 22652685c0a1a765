// The console's screenshots.
import { Operator } from '../lib/console.mjs';
import { save } from './save.mjs';
import { STREAM } from './scene.mjs';

export async function shootConsole(browser, { admin }) {
  const ops = await Operator.open(browser, 'screenshots', `${admin.url}/?token=${admin.token}`);
  const { page } = ops;
  await page.locator('.thumbnail img[src]').nth(3).waitFor();
  await save(page, 'console-streams', 820);

  await ops.follow(STREAM);
  await page.locator('.tree').getByText('b/s').first().waitFor();
  await save(page, 'console-stream', 872);

  await ops.follow('Cameras and restreams');
  await ops.row('Failing').waitFor();
  await save(page, 'console-sources', 580);

  await ops.follow('Tokens');
  await ops.row('Revoked').waitFor();
  await save(page, 'console-tokens', 580);

  await ops.follow('Cluster');
  await ops.row('relay-2', 'MiB').waitFor();
  await save(page, 'console-cluster', 1180);

  await ops.follow('Recordings');
  await ops.press(`Play and cut ${STREAM}`);
  await ops.field('Length').selectOption('1 minute');
  await page.waitForFunction(() => document.querySelector('headwater-player').state === 'playing');
  await save(page, 'console-recordings', 820);

  await ops.follow('Streams');
  await ops.follow('New stream');
  await ops.fill({ 'Stream name': 'auction/summer' });
  await save(page, 'console-new-stream', 680);

  await page.goto(`${admin.url}/#/streams/auction/spring?tab=connect`);
  await ops.press('Make a stream key');
  await ops.value('Stream key');
  await save(page, 'console-publish', 800);
  await ops.close();
}
