// Sources and targets that ffmpeg and libsrt provide, for a node that has no ffmpeg. Its recordings show what arrives.
import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { publishRtmp } from '../lib/encoders.mjs';
import { assertTone, breaksIn, frameChecksums, toneOf, tracksOf, withoutFillers } from '../lib/frames.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { download, ffmpeg, scratchFolder, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const folder = scratchFolder();
const SHOW = `${folder}/show.mp4`;
const PASSPHRASE = 'passphrase=copper-lantern';
const fixture = {};

/** Serves the folder with byte ranges. `/moved/NAME` redirects to a playlist in another folder. */
function serveFile({ url, headers }, response) {
  if (url.startsWith('/moved/')) return response.writeHead(302, { location: `/${url.slice(7)}/index` }).end();
  if (!fs.existsSync(folder + url)) return response.writeHead(404).end();
  const [, first, last] = /(\d+)-(\d+)/.exec(headers.range) ?? [];
  const bytes = fs.readFileSync(folder + url);
  return first ? response.writeHead(206).end(bytes.subarray(Number(first), Number(last) + 1)) : response.end(bytes);
}

before(async () => {
  ffmpeg(`-f lavfi -i testsrc2=s=320x180:r=25:d=4 -f lavfi -i sine=440:d=4 -f lavfi -i sine=880:d=4 -map 0 -map 1 -map 2
    -c:v libx264 -preset veryfast -g 25 -b:v 300k -c:a aac -metadata:s:a:0 language=eng -metadata:s:a:1 language=deu ${SHOW}`);
  fixture.sent = await frameChecksums(`-i ${SHOW}`);
  fixture.server = http.createServer(serveFile);
  await once(fixture.server.listen(0, '127.0.0.1'), 'listening');
  fixture.web = `http://127.0.0.1:${fixture.server.address().port}`;
});
after(() => fixture.server?.close().closeAllConnections());

async function start(t, name, { pulls = {}, pushes = [] }) {
  const node = await startNode(`remotes-${name}`, {
    env: {
      PATH: '',
      HEADWATER_RECORD: `[{streams="**",to="${folder}/recorded"}]`,
      HEADWATER_PULL: `[${Object.entries(pulls).map(([stream, from]) => `{stream="${stream}",from="${from}"}`)}]`,
      HEADWATER_PUSH: `[${pushes.map((to) => `{streams="**",to="${to}"}`)}]`,
    },
  });
  t.after(() => node.kill());
  return node;
}

function startFfmpeg(t, name, args) {
  const program = new Program(`remotes-${name}`, 'ffmpeg', `-nostdin -y -loglevel warning ${args}`.split(/\s+/));
  t.after(() => program.kill());
  return program;
}

/** Saves a stream's recording once it is longer than the show, or than `lengthMs`, and returns the file. */
async function recorded(node, stream, lengthMs = 5500) {
  const { download: path } = await until(
    `${stream} is recorded`,
    async () => {
      const [recording] = (await node.api(`/api/v1/recordings?stream=${stream}`)).recordings;
      if (Date.parse(recording?.end) - Date.parse(recording?.start) > lengthMs) return recording;
      throw new Error(JSON.stringify(await node.api('/api/v1/sources')));
    },
    40_000,
  );
  fs.writeFileSync(`${folder}/${stream}.mp4`, await download(node.url + path));
  return `${folder}/${stream}.mp4`;
}

const problemOf = (node, stream) =>
  until(`${stream} has a problem`, async () => {
    const { sources } = await node.api('/api/v1/sources');
    return sources.find((source) => source.stream === stream).problem;
  });

test('HLS in its usual forms, and MPEG-TS and FLV by HTTP, arrive frame for frame', async (t) => {
  const first = '-map 0:v -map 0:a:0 -c copy';
  const hls = '-f hls -hls_time 1 -hls_playlist_type vod';
  fs.writeFileSync(`${folder}/key`, 'sixteen byte key');
  fs.writeFileSync(`${folder}/key.txt`, `../key\n${folder}/key\n`);
  const languages = 'v:0,agroup:a#a:0,agroup:a,language:en,default:yes#a:1,agroup:a,language:de';
  const forms = {
    encrypted: `${first} ${hls} -hls_key_info_file ${folder}/key.txt -hls_segment_filename HERE/%d.jpg HERE/index`,
    ranges: `${first} ${hls} -hls_segment_type fmp4 -hls_flags single_file HERE/index`,
    languages: `-map 0 -c copy ${hls} -hls_segment_type fmp4 -master_pl_name index -var_stream_map LANGUAGES HERE/%v.m3u8`,
    unusable: `${first} -map 0:a:1 -c:a:1 dca -strict -2 ${hls} HERE/index`,
    ts: `${first} -f mpegts HERE/index`,
    flv: `${first} -f flv HERE/index`,
  };
  for (const [name, form] of Object.entries(forms)) {
    fs.mkdirSync(`${folder}/${name}`);
    const args = `-v error -i ${SHOW} ${form.replaceAll('HERE', `${folder}/${name}`)}`.split(' ');
    const words = args.map((word) => (word === 'LANGUAGES' ? languages.replaceAll('#', ' ') : word));
    assert.equal(await new Program('remotes-packager', 'ffmpeg', words).exited, '0');
  }
  const names = Object.keys(forms);
  const node = await start(t, 'web', {
    pulls: Object.fromEntries(names.map((it) => [it, `${fixture.web}/moved/${it}`])),
  });
  assert.match(await problemOf(node, 'unusable'), /not supported|has not started/);
  await until('the track that is left out is named', async () => /DTS/.test(await problemOf(node, 'unusable')));
  for (const name of names) {
    const file = await recorded(node, name);
    // The end of a file is the end of a connection, which may cost its last frames.
    assert.deepEqual(await frameChecksums(`-i ${file} -frames:v 90`), fixture.sent.slice(0, 90), name);
    await assertTone(`-i ${file}`, 440);
  }
  const [, ...audio] = await tracksOf(`${folder}/languages.mp4`);
  assert.deepEqual(
    audio.map(({ tags }) => tags.language),
    ['eng', 'deu'],
  );
  await assertTone(`-i ${folder}/languages.mp4`, 880, 1);
});

const untilSource = (node, stream, state, problem) =>
  until(
    `${stream} is ${state}, with ${problem}`,
    async () => {
      const source = (await node.api('/api/v1/sources')).sources.find((it) => it.stream === stream);
      assert.equal(source.state, state, source.problem);
      assert.match(source.problem ?? '', problem);
      return true;
    },
    45_000,
  );

/** A live source at `/NAME/index`, with a key for each video segment. `faults[NAME]` matches the files that get 404. */
async function serveLive(t, faults) {
  ffmpeg(`-stream_loop 29 -i ${SHOW} -map 0:v -c copy -f segment -segment_time 1 ${folder}/video-%d.ts
    -map 0:a:0 -c copy -f segment -segment_time 1 ${folder}/audio-%d.ts`);
  const began = Date.now();
  const key = Buffer.alloc(16);
  const newest = {};
  const listed = (track, number) =>
    `${track === 'video' ? `#EXT-X-KEY:METHOD=AES-128,URI="key-${number}",IV=0x${key.toString('hex')}\n` : ''}#EXTINF:1,\n${track}-${number}.ts\n`;
  const server = await serve(({ url }) => {
    const [, name, file] = url.split('/');
    if (!faults[name]?.test('growth')) newest[name] = Math.floor((Date.now() - began) / 1000);
    if (faults[name]?.test(file)) return { status: 404 };
    if (file.startsWith('key')) return { body: key };
    if (file.endsWith('.ts')) {
      const bytes = fs.readFileSync(`${folder}/${file}`);
      const cipher = createCipheriv('aes-128-cbc', key, key);
      return { body: file.startsWith('audio') ? bytes : Buffer.concat([cipher.update(bytes), cipher.final()]) };
    }
    if (file === 'index') {
      const audio = '#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="English",LANGUAGE="en",URI="audio"';
      return { body: `#EXTM3U\n${audio}\n#EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO="a"\nvideo\n` };
    }
    const segments = [0, 1, 2, 3, 4, 5].map((at) => listed(file, newest[name] + at));
    return { body: `#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:${newest[name]}\n${segments.join('')}` };
  });
  t.after(server.stop);
  return server.url;
}

test('what fails within a live HLS source is named, and the stream goes on when the source does', async (t) => {
  const cases = [
    ['some', /video-\d*[05]\.ts/, 'connected', /a segment was skipped: the server does not have a segment/],
    ['segments', /video-/, 'failed', /does not have a segment/],
    ['keys', /key-/, 'failed', /does not have a key/],
    ['audio', /audio-/, 'connected', /the audio in en is missing/],
    ['stalled', /growth/, 'failed', /gets no new segments/],
  ];
  const faults = {};
  const url = await serveLive(t, faults);
  const node = await start(t, 'live', {
    pulls: Object.fromEntries(cases.map(([name]) => [name, `${url}/${name}/index`])),
  });
  const attempt = async ([name, fault, state, problem]) => {
    await untilSource(node, name, 'connected', /^$/);
    faults[name] = fault;
    await untilSource(node, name, state, problem);
    delete faults[name];
    await untilSource(node, name, 'connected', /^$|^[^;]*was skipped[^;]*$/);
    const [from, to] = [2000, 5000].map((ms) => new Date(Date.now() + ms).toISOString());
    const isStored = async () =>
      Date.parse((await node.api(`/api/v1/recordings?stream=${name}`)).recordings[0].end) > Date.parse(to) + 2000;
    await until(`${name} is recorded again`, isStored, 40_000);
    fs.writeFileSync(`${folder}/${name}.mp4`, await download(`${node.url}/vod/${name}/clip.mp4?from=${from}&to=${to}`));
    assert.ok(
      breaksIn(await frameChecksums(`-i ${folder}/${name}.mp4`), fixture.sent, name) <= Number(name === 'some'),
    );
    await assertTone(`-i ${folder}/${name}.mp4`, 440);
  };
  await Promise.all(cases.map(attempt));
});

test('an HLS source that has just begun or is late once has no pause, and one that stalls has one', async (t) => {
  ffmpeg(`-stream_loop 6 -i ${SHOW} -map 0:v -c copy -f segment -segment_time 3 ${folder}/uneven-%d.ts`);
  // When each segment is listed, in seconds after the first request.
  const schedules = {
    begun: [0, 3.4, 6, 9.4, 12, 15, 18, 21],
    stalls: [0, 0, 7.5, 11.4, 14.4, 17, 20, 23],
    hiccup: [0, 0, 4, 7, 10, 13, 16, 19],
    slow: [0, 0, 4, 7, 10, 13, 16, 19],
  };
  // Until when the response with a segment is held back.
  const holds = { hiccup: [0, 0, 6.6], slow: [0, 0, 6.8, 9.8, 12.8, 15.8] };
  const began = {};
  const server = await serve(async ({ url }) => {
    const [, name, file] = url.split('/');
    began[name] ??= Date.now();
    if (file !== 'index') {
      const seconds = holds[name]?.[/\d+/.exec(file)[0]] ?? 0;
      await sleep(Math.max(0, began[name] + seconds * 1000 - Date.now()));
      return { body: fs.readFileSync(`${folder}/${file}`) };
    }
    const listed = schedules[name].filter((seconds) => began[name] + seconds * 1000 <= Date.now());
    const segments = listed.map((_, number) => `#EXTINF:3,\nuneven-${number}.ts\n`);
    return { body: `#EXTM3U\n#EXT-X-TARGETDURATION:3\n${segments.join('')}` };
  });
  t.after(server.stop);
  const node = await start(t, 'uneven', {
    pulls: Object.fromEntries(Object.keys(schedules).map((name) => [name, `${server.url}/${name}/index`])),
  });
  const pauses = {};
  for (const name of Object.keys(schedules)) {
    const file = await recorded(node, name, 17_000);
    const played = withoutFillers(await frameChecksums(`-i ${file}`), fixture.sent);
    assert.equal(breaksIn(played.frames, fixture.sent, name), 0);
    pauses[name] = played.pauses;
    const playlist = String(await download(`${node.url}/hls/${name}/-/video/index.m3u8`));
    assert.doesNotMatch(playlist, /DISCONTINUITY(-SEQUENCE:[1-9]|$)/m, `${name} has its pause filled`);
  }
  assert.deepEqual(pauses, { begun: 0, stalls: 1, hiccup: 0, slow: 1 });
});

test('a WHIP server that dies is noticed and pushed to again, and a wrong path is named', async (t) => {
  const far = await startNode('remotes-whip-server');
  t.after(() => far.kill());
  const node = await start(t, 'whip', { pushes: [`${far.url}/whip/copy`, `${fixture.web}/nowhere`] });
  const encoder = publishRtmp('remotes-whip-encoder', node, 'live/show', { size: '160x90', gop: 30 });
  t.after(() => encoder.kill());
  const problemIn = async (section) =>
    (await node.api('/api/v1/sources')).sources.find((it) => it.section === section).problem;
  const hasVideo = async () => (await fetch(`${far.url}/hls/copy/index.m3u8`)).ok;
  await until('the server has the stream', hasVideo);
  await until('the path is named', async () => /no WHIP at this URL/.test(await problemIn(2)));
  await far.program.kill();
  await until('its death is noticed', async () => /nothing listens/.test(await problemIn(1)), 60_000);
  await far.restart();
  await until('the server has the stream again', hasVideo, 40_000);
});

test('SRT is pulled as a caller and as a listener, with its languages, and a wrong passphrase is named', async (t) => {
  const called = await ports();
  const calling = await ports();
  const other = await ports();
  const send = (name, url) => startFfmpeg(t, name, `-re -stream_loop 9 -i ${SHOW} -map 0 -c copy -f mpegts ${url}`);
  send('listener', `srt://127.0.0.1:${called}?mode=listener&${PASSPHRASE}&pbkeylen=32`);
  send('other', `srt://127.0.0.1:${other}?mode=listener&${PASSPHRASE}`);
  const node = await start(t, 'srt', {
    pulls: {
      caller: `srt://127.0.0.1:${called}?streamid=#!::r=show,m=request&${PASSPHRASE}`,
      listener: `srt://127.0.0.1:${calling}?mode=listener&${PASSPHRASE}`,
      wrong: `srt://127.0.0.1:${other}?passphrase=another-word`,
    },
  });
  send('caller', `srt://127.0.0.1:${calling}?${PASSPHRASE}&connect_timeout=20000`);
  for (const name of ['caller', 'listener']) {
    const file = await recorded(node, name);
    assert.equal(breaksIn(await frameChecksums(`-i ${file}`), fixture.sent, name), 0);
    assert.deepEqual(
      (await tracksOf(file)).slice(1).map(({ tags }) => tags.language),
      ['eng', 'deu'],
    );
  }
  assert.match(await problemOf(node, 'wrong'), /refuses the passphrase/);
});

test('targets get every frame, and one by RTMP gets silence for a stream without audio', async (t) => {
  const rtmp = `rtmp://127.0.0.1:${await ports()}/live/key`;
  const srt = `srt://127.0.0.1:${await ports()}?${PASSPHRASE}`;
  const targets = [
    startFfmpeg(t, 'rtmp-target', `-listen 1 -i ${rtmp} -t 4 -c copy ${folder}/rtmp.mkv`),
    startFfmpeg(t, 'srt-target', `-i ${srt}&mode=listener -t 4 -c copy ${folder}/srt.mkv`),
  ];
  const node = await start(t, 'push', { pushes: [rtmp, srt] });
  startFfmpeg(
    t,
    'mute',
    `-re -stream_loop 9 -i ${SHOW} -map 0:v -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/mute`,
  );
  await until('the targets have four seconds', () => targets.every(({ ended }) => ended === '0'), 35_000);
  for (const name of ['rtmp', 'srt']) {
    assert.equal(breaksIn(await frameChecksums(`-i ${folder}/${name}.mkv -frames:v 75`), fixture.sent, name), 0);
  }
  assert.equal(await toneOf(`-i ${folder}/rtmp.mkv`), 0);
});

test('a target that takes the stream and then hangs up is named, and tried again', async (t) => {
  const url = `rtmp://127.0.0.1:${await ports()}/live/key`;
  const listen = (name, frames) =>
    startFfmpeg(t, name, `-listen 1 -probesize 32 -analyzeduration 1 -i ${url} -frames:v ${frames} -c copy -f null -`);
  listen('dropping', 1);
  const node = await start(t, 'dropped', { pushes: [url] });
  startFfmpeg(
    t,
    'dropped-show',
    `-re -stream_loop 19 -i ${SHOW} -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/show`,
  );
  await until('the key is suspected', () => /just after the start: check the stream's key/.test(node.program.log(999)));
  listen('keeping', 9999);
  await until('it is connected', async () => (await node.api('/api/v1/sources')).sources[0].state === 'connected');
});

test('a target that freezes is noticed, and told apart from another at its host', async (t) => {
  const far = await startNode('remotes-frozen');
  t.after(() => far.kill());
  const node = await start(t, 'freeze', {
    pushes: ['one', 'two'].map((key) => `rtmp://127.0.0.1:${far.ports.rtmp}/live/${key}`),
  });
  startFfmpeg(t, 'show', `-re -stream_loop 19 -i ${SHOW} -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/show`);
  await Promise.all([far.live('live/one'), far.live('live/two')]);
  far.program.child.kill('SIGSTOP');
  await until(
    'it is noticed',
    async () => /takes nothing/.test(JSON.stringify(await node.api('/api/v1/sources'))),
    60_000,
  );
  assert.deepEqual(
    (await node.api('/api/v1/sources')).sources.map(({ section }) => section),
    [1, 2],
  );
});

test('the first viewer of a source on demand waits for keyframes that are four seconds apart', async (t) => {
  ffmpeg(
    `-f lavfi -i testsrc2=s=160x90:r=10:d=20 -c:v libx264 -preset ultrafast -g 40 -f hls -hls_time 4 -hls_list_size 0 ${folder}/slow.m3u8`,
  );
  const pull = (stream) => `{stream="${stream}",from="${fixture.web}/${stream}.m3u8",when="watched"}`;
  const node = await startNode('remotes-watched', { env: { HEADWATER_PULL: `[${pull('slow')},${pull('absent')}]` } });
  t.after(() => node.kill());
  const [slow, absent] = await Promise.all(
    ['slow', 'absent'].map((name) => fetch(`${node.url}/hls/${name}/index.m3u8`)),
  );
  assert.deepEqual([slow.status, absent.status], [200, 404]);
  assert.match(await absent.text(), /source of absent has not started/);
});

test('the first viewer of a source on demand waits for a server that packages on demand too', async (t) => {
  ffmpeg(`-stream_loop 5 -i ${SHOW} -c copy -f segment -segment_time 4 ${folder}/demanded-%d.ts`);
  let began;
  const server = await serve(async ({ url }) => {
    if (url !== '/index') return { body: fs.readFileSync(folder + url) };
    began ??= sleep(4300).then(Date.now);
    const firstListed = await began;
    const length = 1 + Math.floor((Date.now() - firstListed) / 4000);
    const segments = Array.from({ length }, (_, number) => `#EXTINF:4,\ndemanded-${number}.ts\n`);
    return { body: `#EXTM3U\n#EXT-X-TARGETDURATION:4\n${segments.join('')}` };
  });
  t.after(server.stop);
  const node = await startNode('remotes-demanded', {
    env: { HEADWATER_PULL: `[{stream="show",from="${server.url}/index",when="watched"}]` },
  });
  t.after(() => node.kill());
  assert.match(String(await download(`${node.url}/hls/show/index.m3u8`)), /CODECS="avc1[^"]*mp4a/);
});
