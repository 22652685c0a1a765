// The viewers' pages on every kind of screen, with wide and upright video. Screenshots go to `tests/out/devices`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEVICES,
  KEYS,
  PAGES,
  SHAPES,
  findFaults,
  screenshotPath,
  showControls,
  showsOf,
  streamOf,
  tokenFor,
  waitForVideo,
} from '../lib/devices.mjs';
import { useFixture } from '../lib/fixture.mjs';

const fixture = useFixture('devices', { fullScale: true, env: KEYS });

/** Runs in the page: what a viewer must have on the first screen, and lacks. */
function findMissing() {
  const { video } = document.querySelector('headwater-player');
  const scale = Math.min(video.offsetWidth / video.videoWidth, video.offsetHeight / video.videoHeight);
  const isUprightPhone = window.innerWidth < 400;
  const isTooNarrow = isUprightPhone && video.videoWidth * scale < (window.innerWidth * 2) / 3;
  const needed = [...document.querySelectorAll('#price, #bid')];
  const below = needed.filter((one) => one.getBoundingClientRect().bottom > window.innerHeight);
  return [
    ...(isTooNarrow ? ['the video is too narrow'] : []),
    ...below.map(({ id }) => `#${id} is below the first screen`),
  ];
}

/** Devices with the same kind of pointer share a page. */
const GROUPS = Object.values(Object.groupBy(Object.entries(DEVICES), ([, { hasTouch }]) => hasTouch));

for (const [name, routeOf] of Object.entries(PAGES)) {
  for (const shape of Object.keys(SHAPES)) {
    test(`the ${name} page fits every screen with ${shape} video`, async () => {
      await showsOf(fixture);
      const stream = streamOf(shape);
      const viewer = tokenFor(stream);
      const faults = [];
      for (const group of GROUPS) {
        const page = await fixture.open(`${name}-${shape}`, `${routeOf(stream)}?muted=1&token=${viewer}`, group[0][1]);
        await waitForVideo(page);
        if (name === 'match') await page.getByText('Rovers').waitFor();
        for (const [device, { viewport }] of group) {
          await page.setViewportSize(viewport);
          await showControls(page);
          await page.screenshot({ path: screenshotPath(name, shape, device), animations: 'disabled' });
          const found = [...(await findFaults(page)), ...(await page.evaluate(findMissing))];
          faults.push(...found.map((fault) => `${device}: ${fault}`));
        }
        await page.context().close();
      }
      assert.deepEqual(faults, []);
    });
  }
}
