// Checks a page at phone and desk size.
import assert from 'node:assert/strict';
import path from 'node:path';
import axe from 'axe-core';
import { OUT } from './wait.mjs';

export const SIZES = { desk: { width: 1280, height: 800 }, phone: { width: 390, height: 800 } };

/** Saves `tests/out/screen-NAME-SIZE.png`. Fails if the page is too wide, or if axe finds anything. */
export async function checkScreen(page, name) {
  await page.evaluate(axe.source);
  for (const [size, viewport] of Object.entries(SIZES)) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme: size === 'phone' ? 'dark' : 'light' });
    await page.mouse.move(200, 150 + viewport.width / 100);
    await page.screenshot({
      path: path.join(OUT, `screen-${name}-${size}.png`),
      fullPage: true,
      animations: 'disabled',
    });
    assert.ok(
      await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth),
      `${name} fits a ${size}`,
    );
    const { violations } = await page.evaluate(() => window.axe.run());
    assert.deepEqual(
      violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${name}, ${size}: ${id} in ${html}`)),
      [],
    );
  }
  assert.deepEqual(page.failures, []);
}
