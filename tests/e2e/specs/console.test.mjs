// Each task of the console, by keyboard, as a remote operator of a protected cluster. The steps build on each other.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, test } from 'node:test';
import { launch, open, waitUntilLive } from '../lib/browser.mjs';
import { loopedClip } from '../lib/clips.mjs';
import { Operator, REMOTE, change } from '../lib/console.mjs';
import { leave } from '../lib/fixture.mjs';
import { geoSettings } from '../lib/geo.mjs';
import { ports, startCluster, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, scratchFolder, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { STATIC_FFMPEG } from '../lib/tools.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'events/final';
const PASSWORD = 'a password';
const MARKUP = '<img src=x id=injected>';
const FRAME_RATE = 10;
const storage = scratchFolder();
const encoders = [];
let browser, origins, relay, outside, ops, viewer, site;

before(async () => {
  browser = await launch({ fullScale: true });
  const env = {
    ...KEYS,
    ...geoSettings(),
    HEADWATER_AUTH__USERS: `[{name="ops",password="${PASSWORD}",admin=true}]`,
    HEADWATER_RECORDING__FOLDERS: storage,
  };
  origins = await startCluster('console', 3, { env });
  relay = await startNode('console-relay', {
    join: origins[0],
    relay: true,
    args: ['--name', 'edge', '--region', 'us'],
  });
  outside = await startNode('console-outside');
  site = await serve(({ url }) => ({ type: 'text/html', body: new URLSearchParams(url.slice(1)).get('html') ?? '' }));
  ops = await Operator.open(browser, 'ops', origins[0].url);
});

after(async () => {
  await browser?.close();
  site?.stop();
  await Promise.all([...encoders, ...(origins ?? []), relay, outside].map((program) => program?.kill()));
});

function publish(name, output, program = 'ffmpeg') {
  const audio = program === STATIC_FFMPEG ? { audio: 'opus' } : { more: ['-an'] };
  const clip = loopedClip({ size: '160x90', rate: FRAME_RATE, gop: FRAME_RATE, ...audio });
  const encoder = new Program(`console-${name}`, program, ['-nostdin', '-loglevel', 'warning', ...clip, ...output]);
  encoders.push(encoder);
  return encoder;
}

/** As OBS does: the server's path is the application, and the key is sent apart from it. */
async function publishByRtmp(name) {
  const server = await ops.value('RTMP server');
  const key = await ops.value('Stream key');
  return publish(name, ['-rtmp_app', new URL(server).pathname.slice(1), '-rtmp_playpath', key, '-f', 'flv', server]);
}

async function setUpWithKey(stream) {
  await ops.follow('Streams');
  await ops.follow('New stream');
  await ops.fill({ 'Stream name': stream });
  await ops.page.getByLabel('Anyone').press('Space');
  await ops.press('Set up the stream');
  await ops.press('Make a stream key');
}

const entriesOf = async (section, node = origins[0]) => (await node.api(`/api/v1/settings/${section}`)).entries;
const openSite = (html, options) =>
  open(browser, 'console-site', `${site.url}/?${new URLSearchParams({ html })}`, options);
const playlistStatus = async (stream, query = '') =>
  (await fetch(`${origins[0].url}/hls/${stream}/index.m3u8${query}`, { headers: REMOTE })).status;

test('an operator signs in, and each empty page says what to do', async () => {
  await ops.page.locator('#token:focus').waitFor();
  await ops.check('sign-in');
  for (const text of ['ops', PASSWORD]) {
    await ops.page.keyboard.press('Tab');
    await ops.page.keyboard.insertText(text);
  }
  await ops.page.keyboard.press('Enter');
  const pages = {
    'Cameras and restreams': 'No cameras or restreams',
    Recordings: 'Nothing is recorded yet',
    Sales: 'No sales yet',
    Tokens: 'No tokens yet',
    Settings: 'No entries yet',
  };
  await ops.sees('No streams yet');
  await ops.check('empty');
  for (const [link, text] of Object.entries(pages)) {
    await ops.follow(link);
    await ops.sees(text);
  }
  await ops.check('empty-settings');
});

test('a new stream is private and recorded, its key publishes, and its embed code plays', async () => {
  await ops.follow('Streams');
  await ops.follow('New stream');
  await ops.page.getByLabel('Record this stream').press('Space');
  await ops.fill({ 'Stream name': STREAM, 'Store in': scratchFolder() });
  await ops.press('Set up the stream');
  await ops.isAlerted(/^Store in: .*folders/);
  assert.deepEqual(await entriesOf('auth.rules'), []);
  await ops.check('new-stream');
  await ops.fill({ 'Store in': storage });
  await ops.press('Set up the stream');
  await ops.sees('A publisher of this stream needs a token');
  await ops.follow('Streams');
  await ops.row(STREAM, 'Not live').waitFor();
  await ops.follow(STREAM);
  await ops.sees('Nothing in the last hour');
  await ops.check('not-live');

  await ops.follow('Publish and embed');
  await ops.press('Make a stream key');
  await publishByRtmp('rtmp');
  await ops.press('Make a viewer’s token');
  await ops.page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  const code = await ops.value('Embed code');
  await ops.page.getByTitle('Embed code').press('Enter');
  await until('it is copied', async () => (await ops.page.evaluate(() => navigator.clipboard.readText())) === code);
  await ops.check('connect');
  await origins[0].live(STREAM);
  assert.equal(await playlistStatus(STREAM), 401);
  viewer = await openSite(code, { extraHTTPHeaders: REMOTE });
  await viewer
    .frames()[1]
    .waitForFunction(
      () => document.querySelector('headwater-player')?.video?.getVideoPlaybackQuality().totalVideoFrames > 5,
    );
});

test('the addresses for SRT, WHIP, a name of one segment and a browser’s camera publish too', async () => {
  const publishers = {
    'by/srt': async () => publish('srt', ['-f', 'mpegts', await ops.value('SRT server')]),
    'by/whip': async () =>
      publish(
        'whip',
        ['-f', 'whip', '-authorization', await ops.value('Bearer token'), await ops.value('WHIP server')],
        STATIC_FFMPEG,
      ),
    studio: () => publishByRtmp('studio'),
  };
  const started = new Map();
  for (const [stream, start] of Object.entries(publishers)) {
    await setUpWithKey(stream);
    started.set(stream, await start());
  }
  for (const [stream, encoder] of started) {
    await until(`anyone can play ${stream}`, async () => (await playlistStatus(stream)) === 200);
    await encoder.kill();
  }
  await setUpWithKey('by/browser');
  assert.doesNotMatch(await ops.value('Embed code'), /token/);
  const camera = await open(browser, 'console-camera', `${await ops.value('Camera link')}&width=320&height=180`);
  await camera.getByRole('button', { name: 'Go live' }).press('Enter');
  await waitUntilLive(camera);
  await leave(camera);
});

test('a set-up that fails halfway leaves nothing behind', async () => {
  await ops.follow('Streams');
  await ops.follow('New stream');
  await ops.fill({ 'Stream name': 'studio' });
  await ops.page.getByLabel('Record this stream').press('Space');
  await ops.press('Set up the stream');
  await ops.isAlerted('studio already has an access rule');
  assert.deepEqual(
    (await entriesOf('record')).map(({ streams }) => streams),
    [[STREAM]],
  );
});

test('a stream’s page has its health, charts, countries and tree, also at another origin', async (t) => {
  const other = await Operator.open(browser, 'other', `${origins[1].url}/?token=${sign({ admin: true })}`);
  t.after(() => Promise.all([other.close(), viewer.context().close()]));
  await other.row(STREAM, 'on console-1', 'recording', '1 viewer').waitFor();
  await other.check('streams');
  await other.follow(STREAM);
  await other.sees('H.264 160×90');
  for (const name of [
    /^Viewers: last 1,/,
    /^Publisher’s bitrate: last [1-9]/,
    /^Watch time, summed: last [1-9]/,
    /^Start-up time: .* most [1-9]/,
  ]) {
    await other.page.getByRole('img', { name }).waitFor();
  }
  await other.sees('Germany');
  await other.page.locator('.tree .owner', { hasText: 'console-1' }).waitFor();
  await other.page.locator('.tree .owner', { hasText: /[1-9][\d.]* [kM]b\/s/ }).waitFor();
  await other.page.locator('.thumbnail img[src]').waitFor();
  await other.check('stream');
  await other.page.route(/api\/v1\/.*history/, async (route) => {
    const json = await (await route.fetch()).json();
    json.points.forEach((point) => (point.latency_ms = null));
    await route.fulfill({ json });
  });
  await other.page.reload();
  await other.sees('Latency unknown');
  await other.check('no-latency');
  await other.page.unrouteAll({ behavior: 'wait' });
  await other.follow('Its settings');
  await other.row('Recording', storage).waitFor();
  await other.row('Access rules', 'token').waitFor();
});

test('a camera and a restream show why they fail, and connect once they are corrected', async () => {
  const closed = `127.0.0.1:${await ports()}`;
  await ops.follow('Cameras and restreams');
  await ops.press('Add a camera');
  await ops.fill({ 'Stream name': 'cam/gate', Address: `ftp://${closed}` });
  await ops.press('Add');
  await ops.isAlerted(/^Address: .*rtsp.* or whep/);
  await ops.check('add-camera');
  await ops.fill({ Address: `rtsp://user:camera-secret@${closed}/main` });
  await ops.confirm('Add');
  await ops.press('Add a restream');
  await ops.fill({ Name: 'partner', Streams: STREAM, Address: `rtmp://${closed}/live/key-secret` });
  await ops.confirm('Add');
  for (const name of ['cam/gate', 'partner']) await ops.row(name, 'Failing', /refuse/).waitFor();
  assert.doesNotMatch(await ops.page.content(), /-secret/);
  await ops.check('sources');
  await ops.follow('Streams');
  await ops.row(STREAM, 'The restream partner fails').waitFor();
  await ops.follow('cam/gate');
  await ops.sees('The camera fails');
  await ops.follow('Check its camera');
  await ops.button('Edit cam/gate').waitFor();
  assert.equal(await ops.row().count(), 1);
  await ops.follow('Cameras and restreams');

  await ops.press('Edit partner');
  await ops.fill({ Address: `rtmp://127.0.0.1:${outside.ports.rtmp}/live/copy` });
  await ops.confirm('Save');
  await outside.live('live/copy');
  await ops.press('Edit cam/gate');
  await ops.check('edit-camera');
  await ops.fill({ Address: `srt://127.0.0.1:${outside.ports.srt}?streamid=read:live/copy` });
  await ops.confirm('Save');
  for (const name of ['cam/gate', 'partner']) await ops.row(name, /Connected on/).waitFor();
  await ops.button('Edit cam/gate').and(ops.page.locator(':focus')).waitFor();
  await ops.press('Turn off cam/gate');
  await ops.check('turn-off');
  await ops.confirm('Turn off');
  await ops.row('cam/gate', /Off/).waitFor();
  await ops.button('Turn on cam/gate').and(ops.page.locator(':focus')).waitFor();
  await ops.check('turned-off');
  await ops.press('Turn on cam/gate');
  await ops.row('cam/gate', /Connected on/).waitFor();
  for (const id of ['cam/gate', 'partner']) {
    await ops.press(`Delete ${id}`);
    await ops.confirm('Delete');
  }
  await ops.sees('No cameras or restreams');
});

test('a recording is found, cut and downloaded', async () => {
  const isLongEnough = ({ start, end }) => Date.parse(end) - Date.parse(start) > 7000;
  await until('enough is recorded', async () =>
    (await origins[0].api('/api/v1/recordings')).recordings.some(isLongEnough),
  );
  await ops.follow('Recordings');
  await ops.fill({ Day: '2020-01-01' });
  await ops.sees('Nothing matches');
  await ops.fill({ Day: '', 'Search by stream': 'FINAL' });
  await ops.press(`Play and cut ${STREAM}`);
  await ops.page.waitForFunction(() => document.querySelector('headwater-player').mediaTime);
  const start = Date.parse(`${await ops.value('From')}Z`);
  await ops.press('End here');
  assert.equal(await ops.value('Length'), 'custom');
  // The field leaves out seconds that are zero.
  const at = (seconds) => new Date(start + seconds * 1000).toISOString().replace(/(:00)?\.000Z/, '');
  await ops.fill({ From: at(2), Until: at(1) });
  await ops.sees('Choose an end that is after the start');
  await ops.fill({ Until: at(5) });
  await ops.check('recordings');
  const saving = ops.page.waitForEvent('download');
  await ops.page.getByRole('link', { name: 'Download MP4' }).press('Enter');
  const file = await (await saving).path();
  const probed = execFileSync('ffprobe', [
    '-v',
    'error',
    '-show_entries',
    'stream=codec_name,width',
    '-of',
    'csv=p=0',
    file,
  ]);
  assert.equal(String(probed).trim(), 'h264,160');
  const frames = checksums(`-i ${file}`).length;
  assert.equal(Math.round(frames / FRAME_RATE), 3, `the clip has ${frames} frames`);
});

test('a token is made, listed and revoked, and its subject stays text', async () => {
  await ops.follow('Tokens');
  await ops.press('Make a token');
  await ops.press('Make the token');
  await ops.isAlerted('would allow nothing');
  await ops.fill({ Subject: MARKUP, 'May play': 'events/*' });
  await ops.check('make-token');
  await ops.press('Make the token');
  const query = `?token=${await ops.value('Token')}`;
  await ops.confirm('Done');
  assert.equal(await playlistStatus(STREAM, query), 200);
  await ops.row(MARKUP, 'play events/*', 'by ops', 'Valid').waitFor();
  await ops.press(`Revoke ${MARKUP}`);
  await ops.confirm('Revoke');
  await ops.row(MARKUP, 'Revoked').waitFor();
  await until('it is refused', async () => (await playlistStatus(STREAM, query)) === 401);
  assert.equal(await ops.page.locator('#injected').count(), 0);
  await ops.check('tokens');
});

test('a sale’s console opens with a clerk’s token', async () => {
  await change(origins[0], 'PUT', 'rooms/spring/-/sale', { currency: 'EUR' });
  const catalogue = { method: 'POST', headers: { 'content-type': 'text/csv' }, body: 'Lot,Title,Start\n1,Clock,100\n' };
  assert.ok((await fetch(`${origins[0].url}/api/v1/rooms/spring/-/lots`, catalogue)).ok);
  await ops.follow('Sales');
  await ops.press('Open the sale spring');
  await ops.press('Make the links');
  const opening = ops.page.context().waitForEvent('page');
  await ops.page.getByRole('link', { name: 'Open Clerk’s console' }).press('Enter');
  const clerk = await opening;
  await clerk.locator('#title', { hasText: 'Clock' }).waitFor();
  await clerk.keyboard.type('n');
  await clerk.getByText('Lot 1 is open.').waitFor();
  await clerk.close();
  await ops.check('sales');
  await ops.confirm('Done');
});

test('every section has an editor, and two writers do not overwrite each other', async () => {
  for (const { name, keys } of (await origins[0].api('/api/v1/settings')).sections) {
    await ops.page.goto(`${origins[0].url}/#/settings/${name}`);
    await ops.page.locator('h2 code').getByText(name, { exact: true }).waitFor();
    await ops.press('Add an entry');
    const labels = await ops.scope.locator('label').allTextContents();
    assert.deepEqual(
      keys.filter((key) => !labels.includes(key.name)),
      [],
    );
    await ops.page.keyboard.press('Escape');
  }
  await ops.follow(/^Users/);
  await ops.row('ops', 'Set in the file').waitFor();
  await ops.press('Add an entry');
  await ops.fill({ id: 'desk', name: 'desk', password: PASSWORD });
  await ops.field('api').selectOption('true');
  await ops.confirm('Save');
  await ops.press('Edit desk');
  await ops.fill({ play: 'a/*\nb/*' });
  await change(origins[0], 'PATCH', 'settings/auth.users/desk', { publish: ['theirs'] });
  await ops.press('Save');
  await ops.isAlerted('publish is now “theirs”');
  await ops.check('conflict');
  await ops.confirm('Save');
  await ops.row('desk', 'a/*, b/*', 'theirs').waitFor();
  await ops.check('settings');

  await ops.press('Delete desk');
  await change(origins[0], 'PATCH', 'settings/auth.users/desk', { publish: null });
  await ops.press('Delete');
  await ops.isAlerted('changed or deleted meanwhile');
  await ops.confirm('Cancel');
});

test('a node is drained and taken back, and the audit log says by whom', async () => {
  const readiness = async () => (await fetch(`${origins[2].url}/readyz`)).status;
  await ops.follow('Cluster');
  await ops.page.getByRole('img', { name: '4 nodes in 2 regions' }).waitFor();
  for (const { name } of origins) await ops.row(name, /\d+ %/, /\d MiB/, /\d\.\d+\.\d/).waitFor();
  await ops.press('Drain console-3');
  await ops.confirm('Drain');
  await ops.page.locator('.node.draining', { hasText: 'console-3' }).waitFor();
  await until('it is not ready', async () => (await readiness()) === 503);
  await ops.check('cluster');
  // The focus is still on the row's button, which now ends the drain.
  await ops.page.keyboard.press('Enter');
  await until('it is ready', async () => (await readiness()) === 200);

  await ops.follow('Audit log');
  await ops.row('Drain node', 'ops', '192.0.2.7').waitFor();
  await ops.row('Create token', MARKUP).waitFor();
  await ops.check('audit');
  await ops.press('Older');
  await ops.row('Store setting', 'record/events').waitFor();
  await ops.fill({ 'Search the log': 'partner' });
  await ops.row('Delete setting', 'push/partner').waitFor();
  assert.doesNotMatch(await ops.page.content(), /-secret/);
});

test('a reader, and an admin at a relay, see the streams but are offered no change', async () => {
  const reader = await Operator.open(browser, 'reader', origins[0].url);
  await reader.fill({ User: 'desk', Password: PASSWORD });
  await reader.press('Sign in');
  const atRelay = await Operator.open(browser, 'relay', `${relay.url}/?token=${sign({ admin: true })}`);
  for (const [name, user, reason] of [
    ['reader', reader, 'Only admins may'],
    ['relay', atRelay, 'Only origins have'],
  ]) {
    await user.follow(STREAM);
    await user.sees('Germany');
    await user.follow('Cameras and restreams');
    await user.sees('No cameras');
    await user.follow('Sales');
    await user.row('spring').waitFor();
    await user.follow('Cluster');
    await user.row('console-3', '127.0.0.1').waitFor();
    assert.equal(await user.page.locator('#view button').count(), 0);
    await user.follow('Tokens');
    await user.sees(reason);
    await user.check(name);
    await user.close();
  }
});

test('when a sign-in ends, a form keeps what was typed until the next', async (t) => {
  const token = sign({ admin: true, jti: 'guest' });
  const guest = await Operator.open(browser, 'guest', `${origins[0].url}/?token=${token}#/sources`);
  t.after(() => guest.close());
  await guest.press('Add a camera');
  await guest.fill({ 'Stream name': 'cam/yard' });
  await ops.follow('Tokens');
  await ops.press('Revoke another token');
  await ops.fill({ Token: token });
  await ops.press('Continue');
  await ops.confirm('Revoke');
  await guest.isAlerted('revoked');
  await guest.fill({ Token: sign({ admin: true }, -3600) });
  await guest.press('Sign in');
  await guest.isAlerted('expired');
  await guest.check('expired');
  await guest.fill({ User: 'ops', Password: PASSWORD });
  await guest.press('Sign in');
  assert.equal(await guest.value('Stream name'), 'cam/yard');
});

test('another site can neither frame the console nor change anything, even on the node’s machine', async (t) => {
  const { url } = origins[0];
  const newestChange = async () => (await origins[0].api('/api/v1/audit?limit=1')).entries;
  const earlier = await newestChange();
  const page = await open(browser, 'console-foreign', `${url}/?token=${sign({ admin: true })}#/streams/../../node`);
  t.after(() => page.context().close());
  await page.getByText('The console has no such page').waitFor();
  const html = `<iframe src="${url}/"></iframe><form method="post" action="${url}/api/v1/token-key/rotate"><button>Send</button></form>`;
  const blocked = page.waitForEvent('console', (message) => message.text().includes('frame-ancestors'));
  await page.goto(`${site.url}/?${new URLSearchParams({ html })}`);
  await blocked;
  await page.evaluate(
    (api) =>
      Promise.allSettled([
        fetch(`${api}/cluster/nodes/console-2/drain`, { method: 'PUT' }),
        fetch(`${api}/tokens`, {
          method: 'POST',
          mode: 'no-cors',
          credentials: 'include',
          body: '{"admin":true,"expires_in":60}',
        }),
      ]),
    `${url}/api/v1`,
  );
  const answered = page.waitForResponse('**/rotate');
  await page.getByRole('button').click();
  assert.ok([401, 403].includes((await answered).status()));
  assert.deepEqual(await newestChange(), earlier);
});

test('the first rule protects a node only after the operator has agreed', async (t) => {
  const local = await Operator.open(browser, 'local', `${outside.url}/#/new`, {});
  t.after(() => local.close());
  await local.fill({ 'Stream name': 'first' });
  await local.page.getByLabel('Anyone').press('Space');
  await local.sees('This turns on access control for the whole cluster');
  await local.press('Set up the stream');
  await local.check('first-rule');
  assert.deepEqual(await entriesOf('auth.rules', outside), []);
  await local.page.getByLabel('Turn on access control').press('Space');
  await local.press('Set up the stream');
  await local.button('Make a stream key').waitFor();
  assert.equal((await outside.api('/api/v1/node')).protected, true);
  await local.follow('Its settings');
  await local.press('Delete first');
  await local.sees('this turns off access control');
});

test('a new stream keeps the retention and limits of wider entries, and a deletion says what follows', async (t) => {
  const streams = ['pub/*'];
  const limits = { networks: ['192.0.2.0/24'], countries: ['DE'] };
  await change(origins[0], 'PUT', 'settings/record/archive', { streams, to: storage, keep: '92d' });
  await change(origins[0], 'PUT', 'settings/auth.rules/public', {
    streams,
    play: 'anyone',
    publish: 'token',
    ...limits,
  });
  await change(origins[0], 'PUT', 'settings/auth.users/chief', { name: 'chief', password: PASSWORD, admin: true });
  const chief = await Operator.open(browser, 'chief', origins[0].url);
  t.after(() => chief.close());
  await chief.fill({ User: 'chief', Password: PASSWORD });
  await chief.press('Sign in');
  await chief.follow('New stream');
  await chief.field('Stream name').and(chief.page.locator(':focus')).fill('pub/paid');
  await chief.page.getByLabel('Record this stream').press('Space');
  await chief.press('Set up the stream');
  await chief.sees(/archive already records this stream .* kept for 92d/);
  await chief.sees('Viewers stay limited to 192.0.2.0/24 and DE');
  assert.deepEqual(
    (await entriesOf('record?stream=pub/paid')).map(({ id }) => id),
    ['archive'],
  );
  const [{ play, networks, countries }] = await entriesOf('auth.rules?stream=pub/paid');
  assert.deepEqual({ play, networks, countries }, { play: 'token', ...limits });

  for (const [section, name, consequence] of [
    ['record', 'archive', 'old ones are no longer deleted'],
    ['auth.users', 'chief', 'this locks you out'],
    ['auth.rules', 'pub/paid', 'The rule public then applies: anyone may watch'],
  ]) {
    await chief.page.goto(`${origins[0].url}/#/settings/${section}`);
    await chief.press(`Delete ${name}`);
    await chief.sees(consequence);
    await chief.confirm('Cancel');
  }
  await change(origins[0], 'PATCH', 'settings/auth.rules/pub@paid', { order: 1 });
  await chief.sees('Never applies to pub/paid');
});

test('an entry that is off stops a new stream, and a switch that is refused says why', async () => {
  const path = 'settings/record/spare';
  await change(origins[0], 'PUT', path, { streams: 'spare/*', to: storage, enabled: false });
  await ops.follow('Streams');
  await ops.follow('New stream');
  await ops.field('Stream name').and(ops.page.locator(':focus')).fill('spare/one');
  await ops.page.getByLabel('Record this stream').press('Space');
  await ops.press('Set up the stream');
  await ops.isAlerted('The recording entry spare applies to spare/one, and is turned off');

  await ops.follow('Settings');
  await ops.page.locator('a[href="#/settings/record"]').press('Enter');
  const overtake = (route) => change(origins[0], 'PATCH', path, { enabled: true }).then(() => route.continue());
  await ops.page.route(`**/${path}`, overtake, { times: 1 });
  await ops.press('Turn on spare');
  await ops.sees('“spare” was changed or deleted meanwhile');
  await ops.press('Turn off spare');
  await change(origins[0], 'DELETE', path);
  await ops.press('Turn off');
  await ops.isAlerted('“spare” was changed or deleted meanwhile');
  await ops.confirm('Cancel');
});

test('1,000 streams are paged and searched, and the focus stays on its stream when the list changes', async () => {
  for (let hall = 0; hall < 10; hall += 1) {
    const streams = Array.from({ length: 100 }, (_, index) => `hall/${hall * 100 + index + 1}`);
    await change(origins[0], 'PUT', `settings/auth.rules/hall-${hall}`, { streams, play: 'token', publish: 'anyone' });
  }
  await ops.follow('Streams');
  await ops.fill({ 'Search streams': 'hall/' });
  await ops.sees('1–25 of 1,000');
  await ops.press('Next');
  await ops.page.keyboard.press('Enter');
  await ops.sees('51–75 of 1,000');
  assert.equal(await ops.row().count(), 25);
  await ops.follow('hall/60');
  await ops.page.goBack();
  await ops.sees('51–75 of 1,000');
  await ops.fill({ 'Search streams': 'hall/99' });
  await ops.page.getByRole('link', { name: 'hall/995' }).focus();
  publish('hall', ['-f', 'flv', `rtmp://127.0.0.1:${origins[2].ports.rtmp}/hall/995`]);
  await ops.row().first().getByText('on console-3').waitFor();
  assert.equal(await ops.page.locator(':focus').textContent(), 'hall/995');
});

test('the console says when nodes are gone, the quorum is lost, and its own node does not answer', async () => {
  await Promise.all(origins.slice(1).map(({ program }) => program.kill()));
  await ops.isAlerted('The cluster has no quorum');
  await ops.row('hall/995', 'No answer').waitFor();
  await ops.check('no-quorum');
  await ops.follow('Cluster');
  await ops.row('console-3', /Unreachable|Down/).waitFor();
  await ops.check('nodes-gone');
  await ops.press('Drain edge');
  await ops.press('Drain');
  await ops.isAlerted('origins do not answer');
  await ops.confirm('Cancel');
  await origins[0].program.kill();
  await ops.isAlerted('The node cannot be reached');
  assert.equal(await ops.page.getByRole('alert').getByRole('link').count(), 0, 'no dead node is offered');
  await ops.check('unreachable');
  await Promise.all(origins.map((origin) => origin.restart()));
  await ops.page.getByRole('alert').first().waitFor({ state: 'detached' });
});
