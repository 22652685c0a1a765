// Makes every file in docs/images, from a running cluster.
import path from 'node:path';
import { launch } from '../lib/browser.mjs';
import { secondsOr } from '../lib/options.mjs';
import { gatherAudience } from './audience.mjs';
import { shootConsole } from './console.mjs';
import { shootSale } from './sale.mjs';
import { STREAM, startScene } from './scene.mjs';

process.env.FONTCONFIG_FILE = path.join(import.meta.dirname, 'fonts.conf');
const browser = await launch({
  fullScale: true,
  flags: ['--font-render-hinting=none', '--disable-lcd-text', '--enable-font-subpixel-positioning'],
});
const running = [];
try {
  const scene = await startScene(browser, running);
  const endAudience = await gatherAudience(browser, scene, STREAM, secondsOr(300));
  await shootConsole(browser, scene).finally(endAudience);
  await shootSale(browser, scene);
} finally {
  await browser.close();
  await Promise.all(running.map((program) => program.kill()));
}
