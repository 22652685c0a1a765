// A node without ffmpeg pulls from MediaMTX and pushes to it by every protocol that both have, and records to MinIO.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import fs from 'node:fs';
import { before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { assertTone, breaksIn, frameChecksums, toneBreaks } from '../lib/frames.mjs';
import { startMediaMtx } from '../lib/mediamtx.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { secondsOr } from '../lib/options.mjs';
import { Program } from '../lib/processes.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const folder = scratchFolder();
const USER = 'recorder';
const PASSWORD = 'copper-lantern';
const REGION = 'eu-west-2';
const FRAME_RATE = 25;

/** Returns MediaMTX's settings for TLS, and the fingerprint. */
function selfSigned() {
  const key = `${folder}/key.pem`;
  const certificate = `${folder}/certificate.pem`;
  const request = `req -x509 -newkey rsa:2048 -nodes -subj /CN=camera -keyout ${key} -out ${certificate}`;
  execFileSync('openssl', request.split(' '), { stdio: 'pipe' });
  const of = (protocol) => ({
    [`${protocol}Encryption`]: 'optional',
    [`${protocol}ServerKey`]: key,
    [`${protocol}ServerCert`]: certificate,
  });
  return [{ ...of('rtsp'), ...of('rtmp') }, new X509Certificate(fs.readFileSync(certificate)).fingerprint256];
}

/** Returns the `[[record]]` for its bucket, with `changes` to the options. */
async function startMinio(t) {
  const address = `127.0.0.1:${await ports()}`;
  const env = {
    MINIO_ROOT_USER: USER,
    MINIO_ROOT_PASSWORD: PASSWORD,
    MINIO_SITE_REGION: REGION,
    MINIO_BROWSER: 'off',
    MINIO_UPDATE: 'off',
  };
  const minio = new Program('long-minio', 'minio', ['server', '--address', address, `${folder}/minio`], env);
  t.after(() => minio.kill());
  const create = `-fsS -X PUT --aws-sigv4 aws:amz:${REGION}:s3 -u ${USER}:${PASSWORD} -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://${address}/media`;
  await until('the bucket exists', () => execFileSync('curl', create.split(' '), { stdio: 'pipe' }), 60_000);
  return (changes = {}) => {
    const options = {
      endpoint: `http://${address}`,
      region: REGION,
      access_key_id: USER,
      secret_access_key: PASSWORD,
      ...changes,
    };
    const list = Object.entries(options)
      .filter(([, value]) => value)
      .map(([name, value]) => `${name}=${value}`);
    return `[{streams="rtsp",to="s3://media/shows",options=${JSON.stringify(list)}}]`;
  };
}

/** Publishes the show in a loop, to each path by its own ffmpeg. Returns a function that stops them. */
function publish(t, targets) {
  // The tone is made live, because ffmpeg leaves a hole in audio each time it loops a file.
  const inputs = `-re -stream_loop 999 -i ${folder}/show.mp4 -re -f lavfi -i sine=440:r=48000:d=8000 -ac 2`;
  const programs = targets.map(([server, path, audio], at) => {
    const args = `-nostdin -v warning ${inputs} -c:v copy -c:a ${audio} -f rtsp rtsp://${server.at.rtsp}/${path}`;
    return new Program(`long-show-${at}`, 'ffmpeg', args.split(' '));
  });
  const stop = () => Promise.all(programs.map((program) => program.kill()));
  t.after(stop);
  return stop;
}

before(() => {
  ffmpeg(`-f lavfi -i testsrc2=s=640x360:r=${FRAME_RATE}:d=8
    -c:v libx264 -preset veryfast -profile:v baseline -g 25 -b:v 800k ${folder}/show.mp4`);
});

test('one lost packet of audio is noticed', async () => {
  for (const codec of ['aac', 'libopus']) {
    const whole = `${folder}/${codec}.mka`;
    const cut = `${folder}/${codec}-cut.mka`;
    ffmpeg(`-f lavfi -i sine=440:d=4:r=48000 -c:a ${codec} ${whole}`);
    ffmpeg(`-i ${whole} -c copy -bsf:a noise=drop=not(n-100) ${cut}`);
    assert.deepEqual(await toneBreaks(`-i ${whole}`, 440, 3), [], codec);
    assert.notDeepEqual(await toneBreaks(`-i ${cut}`, 440, 3), [], codec);
  }
});

test('every protocol carries every frame, after a restart of either side too', async (t) => {
  const sent = await frameChecksums(`-i ${folder}/show.mp4`);
  const [tls, fingerprint] = selfSigned();
  const storage = await startMinio(t);
  const peer = await startMediaMtx(t, 'long-mediamtx', tls);
  const plain = await startMediaMtx(t, 'long-mediamtx-udp', { rtspTransports: ['udp'], hlsVariant: 'mpegts' });
  const shows = [
    [peer, 'show', 'aac'],
    [peer, 'opus', 'libopus'],
    [plain, 'show', 'aac'],
  ];
  const stopShows = publish(t, shows);
  const { at } = peer;
  const pulls = {
    rtsp: `rtsp://${at.rtsp}/show`,
    'rtsp-udp': `rtsp://${plain.at.rtsp}/show`,
    rtsps: `rtsps://${at.rtsps}/show`,
    rtmp: `rtmp://${at.rtmp}/show`,
    rtmps: `rtmps://${at.rtmps}/show`,
    srt: `srt://${at.srt}?streamid=read:show`,
    hls: `http://${at.hls}/show/index.m3u8`,
    'hls-ts': `http://${plain.at.hls}/show/index.m3u8`,
    whep: `http://${at.webrtc}/opus/whep`,
  };
  const pushes = {
    rtmp: `rtmp://${at.rtmp}/pushed/rtmp`,
    rtmps: `rtmps://${at.rtmps}/pushed/rtmps`,
    srt: `srt://${at.srt}?streamid=publish:pushed/srt`,
    whip: `http://${at.webrtc}/pushed/whip/whip`,
  };
  const trust = (url) => (/^rt.ps/.test(url) ? `,fingerprint="${fingerprint}"` : '');
  const node = await startNode('long-sources', {
    env: {
      PATH: '',
      HEADWATER_PULL: `[${Object.entries(pulls).map(([stream, from]) => `{stream="${stream}",from="${from}"${trust(from)}}`)}]`,
      HEADWATER_PUSH: `[${Object.values(pushes).map((to) => `{streams="rtsp",to="${to}"${trust(to)}}`)}]`,
      HEADWATER_RECORD: storage(),
    },
  });
  t.after(() => node.kill());
  const inputs = [
    ...Object.keys(pulls).map((name) => [`pull by ${name}`, `-i ${node.url}/hls/${name}/index.m3u8`]),
    ...Object.keys(pushes).map((name) => [
      `push by ${name}`,
      `-rtsp_transport tcp -i rtsp://${at.rtsp}/pushed/${name}`,
    ]),
  ];
  const figures = {};
  async function check(phase) {
    const began = Date.now();
    await until(
      `all are connected ${phase}`,
      async () => {
        const { sources } = await node.api('/api/v1/sources');
        const well = sources.filter(({ state, problem }) => state === 'connected' && !problem);
        if (well.length < inputs.length) throw new Error(JSON.stringify(sources.filter((it) => !well.includes(it))));
        return true;
      },
      60_000,
    );
    const connectedMs = Date.now() - began;
    // Players begin some segments back, which must be after the interruption.
    await sleep(8000);
    const count = secondsOr(10) * FRAME_RATE;
    await Promise.all(
      inputs.map(async ([name, input]) => {
        const [frames, audioBreaks] = await Promise.all([
          frameChecksums(`${input} -frames:v ${count}`, secondsOr(10)),
          toneBreaks(input, 440, secondsOr(10)),
        ]);
        assert.deepEqual([frames.length, breaksIn(frames, sent, name)], [count, 0], `${name} ${phase}`);
        assert.deepEqual(audioBreaks, [], `the audio of the ${name} ${phase} breaks at ${audioBreaks} s`);
        await assertTone(input, 440);
      }),
    );
    figures[phase] = { connectedMs, framesEach: count };
    console.log(`${phase}: ${inputs.length} connections carry ${count} frames each, and an unbroken tone`);
  }

  await check('at first');
  await Promise.all([peer.program.kill(), plain.program.kill(), stopShows()]);
  const isAllFailed = async () =>
    (await node.api('/api/v1/sources')).sources.every(({ state }) => state !== 'connected');
  await until('no connection claims to work', isAllFailed, 12_000);
  await Promise.all([peer.start(), plain.start()]);
  publish(t, shows);
  await check("after MediaMTX's restart");
  await node.program.kill();
  await node.restart();
  await check("after the node's restart");

  const { recordings } = await node.api('/api/v1/recordings?stream=rtsp');
  const frames = [];
  for (const { download } of recordings.toSorted((a, b) => a.id.localeCompare(b.id))) {
    frames.push(...(await frameChecksums(`-i ${node.url}${download}`, secondsOr(10))));
  }
  figures.recorded = { frames: frames.length, breaks: breaksIn(frames, sent, 'the recording') };
  report('sources', figures);
  assert.ok(figures.recorded.breaks <= 2 && frames.length > 3 * secondsOr(10) * FRAME_RATE);

  for (const [changes, words] of [
    [{ region: 'us-west-1' }, /region=eu-west-2/],
    [{ secret_access_key: 'another-word' }, /refuses the secret_access_key/],
  ]) {
    const misled = await startNode('long-misled', { env: { HEADWATER_RECORD: storage(changes) } });
    t.after(() => misled.kill());
    assert.match(await (await fetch(`${misled.url}/api/v1/recordings`)).text(), words);
  }
});

test("MediaMTX's streams without Opus play by WHEP, and its refusals are named", async (t) => {
  const permissions = [
    { action: 'publish', path: '~^open' },
    { action: 'read', path: '~^open' },
  ];
  const peer = await startMediaMtx(t, 'long-mediamtx-login', { authInternalUsers: [{ user: 'any', permissions }] });
  const audios = { mute: 'aac -an', g711: 'pcm_alaw -ar 8000 -ac 1', radio: 'libopus -vn' };
  publish(
    t,
    Object.entries(audios).map(([name, audio]) => [peer, `open-${name}`, audio]),
  );
  const pulls = Object.keys(audios).map(
    (name) => `{stream="${name}",from="whep://${peer.at.webrtc}/open-${name}/whep"}`,
  );
  const node = await startNode('long-refused', {
    env: {
      HEADWATER_PULL: `[${pulls},{stream="locked",from="rtsp://ann:wrong@${peer.at.rtsp}/locked"}]`,
      HEADWATER_PUSH: `[{streams="mute",to="rtmp://${peer.at.rtmp}/locked?user=ann&pass=wrong"}]`,
    },
  });
  t.after(() => node.kill());
  const expected = [
    /^connected: null/,
    /^connected: its audio .* G.711[^;]*$/,
    /^connected: null/,
    /refuses the user or the password/,
    /check the stream's (name or )?key/,
  ];
  async function check() {
    const { sources } = await node.api('/api/v1/sources');
    expected.forEach((words, at) => assert.match(`${sources[at]?.state}: ${sources[at]?.problem}`, words));
    return true;
  }
  await until('each says how it is', check, 40_000);
  for (let second = 0; second < 15; second += 1) await sleep(1000).then(check);
  const sent = await frameChecksums(`-i ${folder}/show.mp4`);
  for (const name of ['mute', 'g711']) {
    assert.equal(breaksIn(await frameChecksums(`-i ${node.url}/hls/${name}/index.m3u8 -frames:v 50`), sent, name), 0);
  }
  await assertTone(`-i ${node.url}/hls/radio/index.m3u8`, 440);
});
