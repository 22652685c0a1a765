// A bidder follows a sale by touch, through another tab and a lost network.
import { test } from 'node:test';
import { launch, open } from '../lib/browser.mjs';
import { DEVICES } from '../lib/devices.mjs';
import { followSale } from '../lib/journey.mjs';
import { STRICT } from '../lib/options.mjs';

/** Runs in the page. This browser hides no tab, so the page is told so, and its video is paused as on an iPhone. */
function setHidden(hidden) {
  Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
  document.dispatchEvent(new Event('visibilitychange'));
  if (hidden) document.querySelector('headwater-player').video.pause();
}

async function openPhone(t, url) {
  const browser = await launch({ fullScale: true });
  t.after(() => browser.close());
  const page = await open(browser, 'journey', url, DEVICES.phone);
  return {
    evaluate: (script) => page.evaluate(script),
    tap: (selector) => page.locator(selector).tap(),
    turn: () => page.setViewportSize(DEVICES.sideways.viewport),
    async leaveTab() {
      await page.evaluate(setHidden, true);
      return () => page.evaluate(setHidden, false);
    },
  };
}

test('a bidder never has to reload', (t) => followSale(t, 'journey', (url) => openPhone(t, url)));

// By then, a connection that was begun early is tried again only after half a minute.
if (STRICT) test('nor after a long tunnel', (t) => followSale(t, 'journey-long', (url) => openPhone(t, url), 100_000));
