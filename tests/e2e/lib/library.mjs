// Opens the player library in a page of another origin, as a customer would, and records what it does.
import { open } from './browser.mjs';
import { until } from './wait.mjs';

/** Runs in the page before its scripts. */
function record() {
  const seen = { events: [], frames: [] };
  window.seen = seen;
  for (const type of ['state', 'error', 'quality', 'latency', 'ad', 'report']) {
    document.addEventListener(
      type,
      ({ detail }) => {
        if (detail) seen.events.push({ type, ...detail, message: detail.message });
      },
      { capture: true },
    );
  }
  window.addEventListener('load', async () => {
    const element = document.querySelector('headwater-player');
    const { BurntInClock } = await import('/assets/js/latency.js');
    window.playerOf = () => ({ element, player: element.player, video: element.video, burntInClock: seen.clock });
    seen.clock = new BurntInClock(element.video, () => seen.frames.push([Date.now(), element.mediaTime]));
  });
}

/** The two lines of HTML in `docs/embed-player.md`, with the library from `node`. `before` runs first, in the page. */
export async function openSite({ browser, players, node }, name, attributes, { before = '' } = {}) {
  const listed = Object.entries(attributes)
    .map(([key, value]) => ` ${key}="${value}"`)
    .join('');
  const html = `<script type="module" src="${node.url}/sdk/headwater.js"></script>
<headwater-player${listed} autoplay muted></headwater-player>`;
  const page = await open(
    browser,
    `library-${name}`,
    `${players.url}/site?${new URLSearchParams({ html, log: '1' })}`,
    { before: `${before};(${record})()`, viewport: { width: 640, height: 400 } },
  );
  await until('the page is ready', () => page.evaluate(() => Boolean(window.seen.clock)));
  return page;
}

/** Waits for an event whose detail has the values of `wanted`, and returns it. */
export function eventOf(page, type, wanted = {}, timeoutMs = 30_000) {
  return until(
    `the event ${type} ${JSON.stringify(wanted)}`,
    async () => {
      const events = (await page.evaluate(() => window.seen.events)).filter((event) => event.type === type);
      const found = events.find((event) => Object.entries(wanted).every(([key, value]) => event[key] === value));
      if (!found) throw new Error(JSON.stringify(events.slice(-3)));
      return found;
    },
    timeoutMs,
  );
}
