// What DRM vendors expect. AWS's own library checks the signatures. Chromium has neither PlayReady nor FairPlay, so their
// decryption modules are stand-ins, and hls.js gets the same PlayReady message for comparison.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { launch } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { firstSegment } from '../lib/segments.mjs';
import { downloadText, python, serve } from '../lib/services.mjs';
import { answerCpix } from '../lib/speke.mjs';
import { until } from '../lib/wait.mjs';

const AWS = { AWS_ACCESS_KEY_ID: 'AKIDTEST', AWS_SECRET_ACCESS_KEY: 'a/secret+key', AWS_SESSION_TOKEN: 'session=' };
const SMALL = { size: '160x90', rate: 15, gop: 15, more: ['-an', '-b:v', '100k'] };
const ENVELOPE = `<PlayReadyKeyMessage type="LicenseAcquisition"><LicenseAcquisition Version="1">
<Challenge encoding="base64encoded">${btoa('<soap:Envelope/>')}</Challenge><HttpHeaders>
<HttpHeader><name>Content-Type</name><value>text/xml; charset=utf-8</value></HttpHeader>
<HttpHeader><name>SOAPAction</name><value>"http://schemas.microsoft.com/DRM/2007/03/protocols/AcquireLicense"</value></HttpHeader>
</HttpHeaders></LicenseAcquisition></PlayReadyKeyMessage>`;
const fixture = {};

const rule = (streams, more = '') =>
  `{streams="${streams}",keys="cpix:${fixture.keys.url}/live%20keys/v2?b=2&a=1",headers=["x-api-key: 7"],aws_region="eu-west-1"${more}}`;

const answerUnlessForbidden = (request) => (request.body.includes('forbidden') ? { status: 403 } : answerCpix(request));

before(async () => {
  [fixture.browser, fixture.players, fixture.keys] = await Promise.all([
    launch(),
    servePlayers(),
    serve(answerUnlessForbidden),
  ]);
  const env = {
    ...AWS,
    HEADWATER_DRM: `[${rule('live/fixed')},${rule('live/forbidden')},${rule('live/rotating', ',rotate="1h"')}]`,
  };
  fixture.node = await startNode('vendors', { env });
  const names = ['fixed', 'rotating'];
  fixture.encoders = names.map((name) => publishRtmp(`vendors-${name}`, fixture.node, `live/${name}`, SMALL));
  [fixture.fixed, fixture.rotating] = await Promise.all(
    names.map((name) => firstSegment(fixture.node, `live/${name}`, 'video')),
  );
});
after(async () => {
  await fixture.browser?.close();
  for (const server of [fixture.players, fixture.keys]) server?.stop();
  for (const program of [...(fixture.encoders ?? []), fixture.node]) await program?.kill();
});

test('a request to the key server has the signature that botocore makes', () => {
  const [{ url, headers, body }] = fixture.keys.requests;
  const [, names, signature] = /\/eu-west-1\/execute-api\/aws4_request, SignedHeaders=(.*), Signature=(.*)/.exec(
    headers.authorization,
  );
  assert.match(names, /host.*x-amz-security-token;x-api-key;x-speke-version/);
  const signed = Object.fromEntries(names.split(';').map((name) => [name, headers[name]]));
  const expected = python(`
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
request = AWSRequest('POST', '${fixture.keys.url}${url}', ${JSON.stringify(signed)}, ${JSON.stringify(body)}.encode())
request.context['timestamp'] = request.headers['x-amz-date']
auth = SigV4Auth(Credentials(*${JSON.stringify(Object.values(AWS))}), 'execute-api', 'eu-west-1')
print(auth.payload(request), auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request))`);
  assert.equal(`${headers['x-amz-content-sha256']} ${signature}`, expected);
});

test('a signed request that is refused names what to check', async (t) => {
  const encoder = publishRtmp('vendors-forbidden', fixture.node, 'live/forbidden', SMALL);
  t.after(() => encoder.kill());
  const answer = async () => (await fetch(`${fixture.node.url}/hls/live/forbidden/index.m3u8`)).text();
  await until('the refusal', async () => /403.*check aws_region.*execute-api:Invoke/.test(await answer()));
});

test('a stream waits until its machine has a role, and says so', async (t) => {
  let role = null;
  const metadata = await serve(({ url }) =>
    role ? { body: url.endsWith('/origin') ? JSON.stringify(role) : 'origin' } : { status: 404 },
  );
  const env = { AWS_METADATA_ENDPOINT: metadata.url, HEADWATER_DRM: `[${rule('**')}]` };
  const node = await startNode('vendors-role', { env });
  const encoder = publishRtmp('vendors-role-encoder', node, 'live/role', SMALL);
  t.after(() => Promise.all([encoder.kill(), node.kill(), metadata.stop()]));
  await until('the refusal', async () =>
    /no AWS credentials/.test(await (await fetch(`${node.url}/hls/live/role/index.m3u8`)).text()),
  );
  role = { AccessKeyId: 'ASIAROLE', SecretAccessKey: 's', Token: 't', Expiration: new Date(Date.now() + 3_600_000) };
  await firstSegment(node, 'live/role', 'video');
  assert.ok(fixture.keys.requests.some(({ headers }) => headers.authorization.includes('Credential=ASIAROLE/')));
});

test('the manifest has the PlayReady object of the playlist as mspr:pro', async () => {
  const manifest = await downloadText(`${fixture.node.url}/dash/live/fixed/manifest.mpd`);
  const [, object] = /<mspr:pro xmlns:mspr="urn:microsoft:playready">(.*?)</.exec(manifest);
  const playlist = await downloadText(`${fixture.node.url}/hls/live/fixed/-/video/index.m3u8`);
  assert.ok(playlist.includes(`charset=UTF-16;base64,${object}"`));
  assert.match(Buffer.from(object, 'base64').subarray(10).toString('utf16le'), /^<WRMHEADER .*<\/WRMHEADER>$/);
});

/** Runs in the page. With `sinf`, elements announce their keys as Safari's do. */
function imitateModule({ system, message, sinf, lacksMediaSource }) {
  const seen = { requests: [], licences: [] };
  const text = (data) => new TextDecoder().decode(data);
  const bytes = (data) => new TextEncoder().encode(data).buffer;
  class Session extends EventTarget {
    async generateRequest(type, data) {
      seen.requests.push(type === 'skd' ? text(data) : type);
      this.dispatchEvent(
        Object.assign(new Event('message'), {
          message: Uint8Array.from(message).buffer,
          messageType: 'license-request',
        }),
      );
    }
    update = async (licence) => seen.licences.push(text(licence));
    close = async () => {};
  }
  const keys = {
    createSession: () => new Session(),
    setServerCertificate: async (data) => (seen.certificate = text(data)),
  };
  navigator.requestMediaKeySystemAccess = async (name) => {
    if (name !== system) throw new DOMException('', 'NotSupportedError');
    return { keySystem: name, createMediaKeys: async () => keys };
  };
  HTMLMediaElement.prototype.setMediaKeys = async () => {};
  window.module = seen;
  if (lacksMediaSource) delete window.MediaSource;
  if (!sinf) return;
  window.imitateSafari = (video) => {
    const announce = (initDataType, data) =>
      video.dispatchEvent(new MediaEncryptedEvent('encrypted', { initDataType, initData: bytes(data) }));
    video.addEventListener(
      'encrypted',
      ({ isTrusted }) => isTrusted && announce('sinf', JSON.stringify({ sinf: [sinf] })),
    );
    video.canPlayType = () => 'maybe';
    Object.defineProperty(video, 'src', {
      get: () => video.getAttribute('src'),
      set(url) {
        if (url.startsWith('blob:')) video.setAttribute('src', url);
        else setTimeout(announce, 0, 'skd', 'skd://native/7');
      },
    });
  };
  window.imitateSafari(document.querySelector('video'));
}

/** Plays until the module has a licence, which the server gives as `answer`. */
async function exchange(t, module, answer, { stream = 'fixed', player = 'native', pageAsks = false } = {}) {
  const page = await openPlayer(fixture.browser, fixture.players, player);
  t.after(() => page.context().close());
  await page.route('**/certificate', (route) => route.fulfill({ body: 'certificate' }));
  await page.route('**/licence*', (route) => route.fulfill({ body: answer }));
  await page.evaluate(imitateModule, { ...module, message: [...module.message] });
  const [request] = await Promise.all([
    page.waitForRequest('**/licence*'),
    page.evaluate(
      async ([node, name, system, hasFunction]) => {
        if (window.Hls) {
          window.hlsConfig = {
            emeEnabled: true,
            requestMediaKeySystemAccessFunc: navigator.requestMediaKeySystemAccess,
            drmSystems: { [system]: { licenseUrl: '/licence' } },
          };
          return window.play('hls.js', `${node}/hls/${name}/index.m3u8`);
        }
        const { Player, HeadwaterPlayer } = await import(`${node}/sdk/headwater.js`);
        const server = {
          url: '/licence?id=[CONTENT_ID]',
          headers: { Authorization: 'paid' },
          certificate: '/certificate',
        };
        let calls = 0;
        const getLicence = async ({ body, contentId }) => {
          calls += 1;
          if (calls === 1) throw new Error('the vendor is away');
          const form = new URLSearchParams({ spc: new TextDecoder().decode(body), assetId: contentId });
          return (await fetch('/licence', { method: 'POST', body: form })).arrayBuffer();
        };
        const drm = {
          'com.widevine.alpha': '/other',
          [system]: hasFunction ? { getLicence, certificate: '/certificate' } : server,
        };
        const src = `${node}/${name}`;
        if (!hasFunction) return new Player(document.querySelector('video'), { src, protocol: 'http', drm }).play();
        // A page that renders again gives the running element a new function.
        const outdated = { ...drm, [system]: { ...drm[system], getLicence: () => Promise.reject(new Error('old')) } };
        const element = Object.assign(new HeadwaterPlayer(), { src, drm: outdated });
        window.imitateSafari(element.video);
        element.setAttribute('protocol', 'http');
        document.body.append(element);
        element.play();
        return Object.assign(element, { drm }).state;
      },
      [fixture.node.url, `live/${stream}`, module.system, pageAsks],
    ),
  ]);
  const seen = await until('a licence', () => page.evaluate(() => window.module.licences.length > 0 && window.module));
  const { 'content-type': type, soapaction, authorization } = request.headers();
  const id = new URL(request.url()).searchParams.get('id');
  return { ...seen, id, authorization, sent: { body: request.postData(), type, soapaction } };
}

test('PlayReady’s challenge is sent as hls.js sends it, with or without an envelope', async (t) => {
  for (const message of [Buffer.from(ENVELOPE, 'utf16le'), Buffer.from('<soap:Envelope/>')]) {
    const module = { system: 'com.microsoft.playready', message };
    const ours = await exchange(t, module, '<licence/>');
    assert.deepEqual(ours.sent, (await exchange(t, module, '<licence/>', { player: 'hls.js' })).sent);
    assert.deepEqual([ours.sent.body, ours.authorization, ours.licences], ['<soap:Envelope/>', 'paid', ['<licence/>']]);
  }
});

for (const [name, stream, lacksMediaSource, answer, id, request] of [
  ['with Media Source', 'fixed', false, '\0key', 'vendor.test/42', 'sinf'],
  ['without Media Source', 'fixed', true, `<ckc>${btoa('\0key')}</ckc>\n`, 'native/7', 'skd://native/7'],
  ['natively if keys rotate', 'rotating', false, JSON.stringify({ ckc: btoa('\0key') }), 'native/7', 'skd://native/7'],
]) {
  test(`FairPlay gets its licence by the content id, ${name}`, async (t) => {
    const file = fixture[stream];
    const at = fixture[stream].indexOf('sinf') - 4;
    const sinf = file.toString('base64', at + 8, at + file.readUInt32BE(at));
    const module = { system: 'com.apple.fps', message: Buffer.from('spc'), sinf, lacksMediaSource };
    const seen = await exchange(t, module, answer, { stream });
    assert.deepEqual([seen.id, seen.requests, seen.licences], [id, [request], ['\0key']]);
    assert.deepEqual(
      [seen.certificate, seen.sent.body, seen.sent.type],
      ['certificate', 'spc', 'application/octet-stream'],
    );
  });
}

test('a page may ask for the licence itself, and is called again after a failure', async (t) => {
  const module = { system: 'com.apple.fps', message: Buffer.from('spc'), sinf: 'unused', lacksMediaSource: true };
  const seen = await exchange(t, module, '\0key', { pageAsks: true });
  assert.deepEqual([seen.sent.body, seen.licences], ['spc=spc&assetId=native%2F7', ['\0key']]);
});
