// Manifests with all that a node can put into them are valid by MPEG's schema.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { downloadText, send } from '../lib/services.mjs';
import { KEY } from '../lib/speke.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const VALIDATE = `
import os, sys, xmlschema
schema = xmlschema.XMLSchema(os.environ['E2E_SAMPLES'] + '/DASHSchema/DASH-MPD.xsd', allow='local')
for error in schema.iter_errors(sys.stdin.read()):
    print(error.path, error.reason)`;

/** `ContentSteering` is from ETSI TS 103 998, which is newer than this fifth edition of the schema. */
function errorsOf(manifest) {
  const input = manifest.replace(/<ContentSteering .*/, '');
  return execFileSync('/usr/bin/python3', ['-c', VALIDATE], { input, encoding: 'utf8' });
}

const SETTINGS = {
  plain: [{}, /ProducerReferenceTime/],
  rotating: [{ HEADWATER_DRM: '[{streams="**",scheme="cenc",rotate="5s"}]' }, /ContentProtection/],
  full: [
    {
      HEADWATER_DRM: `[{streams="**",keys="static:${'1'.repeat(32)}:${KEY}",systems=["widevine","playready","fairplay"]}]`,
      HEADWATER_RENDITIONS: '[{streams="**",ladder=["144p"]}]',
      HEADWATER_CAPTIONS: '[{streams="**",languages=["en","de"]}]',
      ...KEYS,
      HEADWATER_AUTH__RULES: '[{streams="**",publish="anyone"}]',
    },
    /<Location[^]*mspr:pro[^]*144p[^]*text\/vtt/,
  ],
  steered: [
    {
      HEADWATER_STEERING__URL: 'https://live.example/steering.json',
      HEADWATER_STEERING__PATHWAYS: '[{name="a",url="https://a.example"}]',
    },
    /ContentSteering/,
  ],
};

for (const [name, [env, expected]] of Object.entries(SETTINGS)) {
  test(`the ${name} manifest is valid: live, with an ad break, with two periods, and ended`, async (t) => {
    const node = await startNode(`schema-${name}`, { env: { ...env, HEADWATER_INGEST__RECONNECT_WINDOW: '3s' } });
    const publish = (size) => publishRtmp(`schema-${name}-${size}`, node, 'live/a', { size, gop: 30 });
    let encoder = publish('320x180');
    t.after(() => Promise.all([encoder.kill(), node.kill()]));
    const token = env.HEADWATER_AUTH__KEYS ? sign({ play: ['live/a'] }) : '';
    const manifests = [];
    const take = (pattern) =>
      until(pattern, async () => {
        const manifest = await downloadText(`${node.url}/dash/live/a/manifest.mpd?token=${token}`);
        return pattern.test(manifest) && manifests.push(manifest);
      });
    await take(expected);
    await send(node, 'POST', '/api/v1/streams/live/a/-/interstitials', { duration: '5s' });
    await take(/<EventStream/);
    await encoder.kill();
    encoder = publish('480x270');
    await take(/<Period[^]*<Period/);
    await encoder.kill();
    await take(/mediaPresentationDuration/);
    assert.deepEqual(manifests.map(errorsOf), ['', '', '', '']);
    assert.match(errorsOf(manifests[0].replace(' wallClockTime', ' clock')), /wallClockTime/, 'the schema applies');
  });
}
