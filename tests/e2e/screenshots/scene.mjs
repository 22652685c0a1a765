// The cluster that the screenshots show: an auction house's streams, cameras, restreams and tokens.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { geoSettings } from '../lib/geo.mjs';
import { ROOT, ports, startCluster, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, SECRET } from '../lib/sale-api.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';

export const STREAM = 'auction/winter';

const lotImage = (name) => path.join(ROOT, `origin/web/img/lot-${name}.svg`);

/** A clip in which the camera slowly zooms into a drawing and out again. */
async function film(browser, drawing, frameRate) {
  const folder = scratchFolder();
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  await page.goto(pathToFileURL(drawing).href);
  await page.evaluate(() => document.documentElement.setAttribute('preserveAspectRatio', 'xMidYMid slice'));
  await page.screenshot({ path: `${folder}/still.png` });
  await page.close();
  const frames = 14 * frameRate;
  const zoom = `zoompan=z=1.04-0.04*cos(2*PI*on/${frames}):x=(iw-iw/zoom)/2:d=${frames}:s=640x360:fps=${frameRate}`;
  ffmpeg(
    `-i ${folder}/still.png -vf ${zoom} -c:v libx264 -preset veryfast -profile:v baseline -pix_fmt yuv420p -crf 18 -g ${2 * frameRate} ${folder}/clip.mp4`,
  );
  return `${folder}/clip.mp4`;
}

/** Starts it all. `running` collects what must be killed afterwards. */
export async function startScene(browser, running) {
  const storage = scratchFolder();
  // Long parts let a small machine carry the nodes and their audience.
  const shared = { ...geoSettings(), HEADWATER_HLS__PART_TARGET: '1s' };
  const env = { ...shared, HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]`, HEADWATER_RECORDING__FOLDERS: storage };
  const origins = await startCluster('origin', 3, { env, args: ['--region', 'eu-west'] });
  const outside = await startNode('screenshots-outside');
  running.push(...origins, outside);
  const relays = [];
  for (const name of ['relay-1', 'relay-2']) {
    relays.push(
      await startNode(name, {
        env: shared,
        join: origins[0],
        relay: true,
        args: ['--name', name, '--region', 'us-east'],
      }),
    );
    running.push(relays.at(-1));
  }

  const admin = new Caller(origins[0].url, STREAM, { admin: true, sub: 'ops' });
  async function change(method, route, body) {
    const { status, text, json } = await admin.request(method, `/api/v1/${route}`, body);
    if (status >= 300) throw new Error(`${method} ${route}: ${text}`);
    return json;
  }
  const settings = {
    'auth.rules/sales': { streams: [STREAM, 'auction/spring'], play: 'anyone', publish: 'token' },
    'play.rules/sales': { streams: 'auction/*', target_latency: '500ms' },
    'record/all': { streams: ['auction/*', 'preview/*'], to: storage, keep: '30d' },
    'pull/showroom': { stream: 'cam/showroom', from: `srt://127.0.0.1:${outside.ports.srt}?streamid=read:live/camera` },
    'pull/entrance': { stream: 'cam/entrance', from: `rtsp://user:password@127.0.0.1:${await ports()}/main` },
    'pull/warehouse': {
      stream: 'cam/warehouse',
      from: `rtsp://user:password@127.0.0.1:${await ports()}/main`,
      when: 'watched',
    },
    'push/partner': { streams: [STREAM], to: `rtmp://127.0.0.1:${outside.ports.rtmp}/live/key` },
  };
  for (const [route, entry] of Object.entries(settings)) await change('PUT', `settings/${route}`, entry);

  const sign = (sub, lifetime, claims) => change('POST', 'tokens', { sub, expires_in: lifetime, ...claims });
  const { token } = await sign('encoders', '365d', { publish: ['auction/*', 'preview/*'] });
  await sign('monitoring', '365d', { api: true });
  const refunded = await sign('customer-7', '12h', { play: ['preview/*'], max_sessions: 1 });
  await change('DELETE', `tokens/${refunded.jti}`);
  await sign('customer-9', '12h', { play: ['preview/*'], max_sessions: 1 });
  await sign('clerk', '12h', { play: [STREAM], room: ['clerk'] });

  const feeds = [
    [outside, 'live/camera', lotImage('desk'), 2],
    [origins[1], 'preview/instruments', lotImage('violin'), 2],
    [origins[2], 'preview/maps', lotImage('map'), 2],
    [origins[0], STREAM, path.join(import.meta.dirname, 'saleroom.svg'), 15],
  ];
  for (const [node, stream, drawing, frameRate] of feeds) {
    const clip = await film(browser, drawing, frameRate);
    const args = `-nostdin -loglevel warning -re -stream_loop -1 -i ${clip} -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/${stream}?token=${token}`;
    running.push(new Program(`screenshots-${path.basename(stream)}`, 'ffmpeg', args.split(' ')));
    await node.live(stream);
  }
  return { origins, relays, admin };
}
