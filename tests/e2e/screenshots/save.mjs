// Saves a page as an image of the manual.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { ROOT } from '../lib/node.mjs';

/** With `height`, the window gets that height first. A palette of 256 colours keeps the file small. */
export async function save(page, name, height) {
  if (height) await page.setViewportSize({ ...page.viewportSize(), height });
  await page.evaluate(() => {
    document.activeElement.blur();
    window.scrollTo(0, 0);
  });
  const input = await page.screenshot({ animations: 'disabled' });
  fs.writeFileSync(
    path.join(ROOT, `docs/images/${name}.png`),
    execFileSync('pngquant', ['--speed', '1', '--strip', '-'], { input }),
  );
}
