// Calls every operation of the API, as a customer's backend would. `schema.mts` is generated from the node's document.
import assert from 'node:assert/strict';
import createClient, { type Client, type Middleware } from 'openapi-fetch';
import type { paths } from './schema.mjs';

type Api = Client<paths>;

/** What the test has set up. */
export interface Scene {
  url: string;
  /** It is live, and has a backup encoder. */
  stream: string;
  /** It shows its fallback. */
  away: string;
  /** Of a chat message in the stream's room. */
  cursor: string;
  relay: string;
  until(what: string, probe: () => Promise<boolean>): Promise<unknown>;
}

function ok<T>({ data, error, response }: { data?: T; error?: unknown; response: Response }): T {
  assert.ok(response.ok, `${response.url}: ${response.status} ${JSON.stringify(error)}`);
  return data as T;
}

async function node(api: Api) {
  ok(await api.GET('/api/v1/openapi.json'));
  const { role, load } = ok(await api.GET('/api/v1/node'));
  assert.equal(role satisfies 'origin' | 'relay', 'origin');
  assert.ok(load.highest >= load.cpu);
  assert.deepEqual(ok(await api.POST('/api/v1/node/reload')).needs_restart, []);
  ok(await api.DELETE('/api/v1/tokens/{jti}', { params: { path: { jti: 'a/b' }, query: { expires: 1 } } }));
  assert.equal(ok(await api.GET('/api/v1/sources')).sources[0]?.direction, 'pull');
}

async function settings(api: Api) {
  const [one, path] = ['/api/v1/settings/{section}/{id}', { section: 'play.rules', id: 'slow' }] as const;
  assert.equal(ok(await api.GET('/api/v1/settings')).sections.length, 16);
  const { etag } = ok(await api.PUT(one, { params: { path }, body: { streams: ['slow/*'] } }));
  const guarded = { path, header: { 'If-Match': etag } };
  ok(await api.PATCH(one, { params: guarded, body: { target_latency: '3s' } }));
  assert.equal((await api.DELETE(one, { params: guarded })).error?.type, 'precondition-failed');
  assert.equal(ok(await api.GET(one, { params: { path } })).target_latency, '3s');
  assert.equal(ok(await api.GET('/api/v1/settings/{section}', { params: { path } })).entries[0]?.source, 'api');
  ok(await api.DELETE(one, { params: { path } }));
  assert.ok(ok(await api.POST('/api/v1/tokens', { body: { play: ['slow/*'], expires_in: 60 } })).token);
  ok(await api.POST('/api/v1/token-key/rotate'));
  assert.ok(ok(await api.GET('/api/v1/audit')).entries.some(({ operation }) => operation === 'deleteSetting'));
  assert.deepEqual(ok(await api.GET('/api/v1/cluster/sources')).sources, []);
}

async function ads(api: Api, { stream }: Scene) {
  const params = { path: { stream } };
  const body = { duration: '30s', mp4: 'https://ads.example/a.mp4' };
  const { id } = ok(await api.POST('/api/v1/streams/{stream}/-/interstitials', { params, body }));
  const { breaks } = ok(await api.GET('/api/v1/streams/{stream}/-/interstitials', { params }));
  assert.equal(breaks[0]?.ads[0]?.duration_ms, 30_000);
  ok(await api.DELETE('/api/v1/streams/{stream}/-/interstitials/{id}', { params: { path: { stream, id } } }));
}

async function streams(api: Api, { stream, until }: Scene) {
  const params = { path: { stream } };
  ok(await api.POST('/api/v1/streams/{stream}/-/events', { params, body: { track: 'lot', data: { number: 7 } } }));
  ok(await api.POST('/api/v1/streams/{stream}/-/captions', { params, body: { language: 'en', text: 'Sold.' } }));
  const { id } = ok(await api.POST('/api/v1/streams/{stream}/-/record', { params }));
  await until('the recording is listed', async () => {
    const { recordings } = ok(await api.GET('/api/v1/recordings', { params: { query: { stream, limit: 1 } } }));
    return recordings[0]?.id === id;
  });
  const storages = async () => ok(await api.GET('/api/v1/storages')).storages;
  await until('its storage is remembered', async () => (await storages()).length > 0);
  const storage = (await storages())[0]?.id ?? '';
  ok(await api.DELETE('/api/v1/storages/{storage}', { params: { path: { storage } } }));
  await until('the stream has all its parts', async () => {
    const { health, redundancy, recording, renditions } = ok(await api.GET('/api/v1/streams/{stream}', { params }));
    return Boolean(health && redundancy && recording?.upload && renditions.length);
  });
  await until(
    'it has a history',
    async () => ok(await api.GET('/api/v1/streams/{stream}/-/history', { params })).points.length > 0,
  );
  assert.equal(ok(await api.GET('/api/v1/cluster/streams')).streams[0]?.recording, true);
  assert.ok(ok(await api.GET('/api/v1/cluster/streams/{stream}', { params })).health);
  assert.equal(ok(await api.GET('/api/v1/streams')).streams[0]?.name, stream);
  assert.equal(ok(await api.POST('/api/v1/streams/{stream}/-/record/pause', { params })).state, 'paused');
  assert.equal(ok(await api.DELETE('/api/v1/streams/{stream}/-/record', { params })).state, 'finished');
  const jpeg = ok(await api.GET('/api/v1/streams/{stream}/-/thumbnail.jpg', { params, parseAs: 'arrayBuffer' }));
  assert.equal(new DataView(jpeg).getUint16(0), 0xffd8);
  assert.ok(ok(await api.POST('/api/v1/streams/{stream}/-/operator-token', { params })).token);
  assert.equal(ok(await api.POST('/api/v1/streams/{stream}/-/switch', { params })).role, 'backup');
  const missing = await api.GET('/api/v1/streams/{stream}', { params: { path: { stream: 'no/such' } } });
  assert.equal(missing.error?.type, 'stream-not-found');
}

async function rooms(api: Api, { stream, cursor }: Scene) {
  const room = { path: { stream } };
  const [lot, poll] = [{ path: { stream, lot: '7/a' } }, { path: { stream, poll: 'next' } }];
  const terms = { title: 'Clock', start: 1_000, currency: 'EUR', extend_by: '10s', closes_at: Date.now() + 3_600_000 };
  const question = { question: 'Next?', choices: ['Clocks', 'Maps'] };
  const ban = { path: { stream, subject: 'guest:Mallory' } };
  ok(await api.PUT('/api/v1/rooms/{stream}/-/lots/{lot}', { params: lot, body: terms }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/polls/{poll}', { params: poll, body: question }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/product', { params: room, body: { title: 'Catalogue', price: 500 } }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/slow-mode', { params: room, body: { interval: 2_000 } }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/bans/{subject}', { params: ban }));
  const replay = { from: Date.now() - 5_000, to: Date.now() - 1_000, rate: 0.5 };
  ok(await api.POST('/api/v1/rooms/{stream}/-/replays', { params: room, body: replay }));
  const state = ok(await api.GET('/api/v1/rooms/{stream}', { params: room }));
  assert.deepEqual(
    [state.lots[0]?.lot, state.polls[0]?.votes, state.product?.price, state.bans],
    ['7/a', [0, 0], 500, ['guest:Mallory']],
  );
  assert.equal(ok(await api.GET('/api/v1/rooms', { params: { query: { limit: 1 } } })).rooms[0]?.open_lots, 1);
  ok(await api.DELETE('/api/v1/rooms/{stream}/-/messages/{cursor}', { params: { path: { stream, cursor } } }));
  ok(await api.DELETE('/api/v1/rooms/{stream}/-/bans/{subject}', { params: ban }));
  ok(await api.DELETE('/api/v1/rooms/{stream}/-/product', { params: room }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/polls/{poll}/close', { params: poll }));
  const { seq } = ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/close', { params: lot }));
  const log = ok(await api.GET('/api/v1/rooms/{stream}/-/log', { params: room, parseAs: 'text' }));
  assert.equal(log.trim().split('\n').length, seq);
  assert.ok(ok(await api.GET('/api/v1/cluster/backup', { parseAs: 'text' })).startsWith('backup.json'));
  ok(await api.DELETE('/api/v1/rooms/{stream}', { params: { ...room, query: { force: true } } }));
}

async function sale(api: Api) {
  const room = { path: { stream: 'sale/spring' } };
  const lot = (name: string) => ({ params: { path: { ...room.path, lot: name } } });
  const terms = { currency: 'EUR', premium: [{ from: 0, percent: 22.5 }] };
  const catalogue = ['1', '2', '3'].map((name) => ({ lot: name, title: 'Clock', start: 10_000 }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/sale', { params: room, body: terms }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots', { params: room, body: catalogue }));
  ok(await api.PATCH('/api/v1/rooms/{stream}/-/lots/{lot}', { ...lot('1'), body: { reserve: 12_000 } }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/bidders', { params: room, body: [{ paddle: '31', name: 'Cy' }] }));
  const commissions = [{ paddle: '31', lot: '3', amount: 20_000 }];
  ok(await api.POST('/api/v1/rooms/{stream}/-/maximums', { params: room, body: commissions }));
  ok(await api.PUT('/api/v1/rooms/{stream}/-/notice', { params: room, body: { text: 'Welcome' } }));
  ok(await api.DELETE('/api/v1/rooms/{stream}/-/notice', { params: room }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/open', lot('3')));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/countdown', { ...lot('3'), body: { duration: '10m' } }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/wait', lot('3')));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/open', lot('1')));
  assert.equal(ok(await api.GET('/api/v1/rooms/{stream}/-/sale', { params: room })).current, '1');
  ok(await api.PUT('/api/v1/rooms/{stream}/-/lots/{lot}/ask', { ...lot('1'), body: { amount: 9_500 } }));
  const bids = '/api/v1/rooms/{stream}/-/lots/{lot}/bids';
  const { seq } = ok(await api.POST(bids, { ...lot('1'), body: { source: 'floor' } }));
  ok(await api.DELETE(`${bids}/{seq}`, { params: { path: { ...room.path, lot: '1', seq: String(seq) } } }));
  ok(await api.POST(bids, { ...lot('1'), body: { source: 'max', subject: '12', amount: 20_000 } }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/warn', lot('1')));
  const { bid } = ok(await api.GET('/api/v1/rooms/{stream}/-/lots/{lot}', lot('1')));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/close', { ...lot('1'), body: { seq: bid } }));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/pass', lot('2')));
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/reopen', lot('2')));
  ok(await api.DELETE('/api/v1/rooms/{stream}/-/lots/{lot}', lot('3')));
  const { lots } = ok(await api.GET('/api/v1/rooms/{stream}/-/lots', { params: room }));
  assert.deepEqual([lots[0]?.premium, lots[1]?.state, lots[2]?.outcome], [2_700, 'open', 'withdrawn']);
  assert.equal(lots[0]?.clip, null, 'the stream was not recorded');
  assert.equal(ok(await api.GET('/api/v1/rooms/{stream}', { params: room })).lots[0]?.price, 12_000);
  assert.match(ok(await api.GET('/api/v1/rooms/{stream}/-/results.csv', { params: room, parseAs: 'text' })), /sold,12/);
  const workbook = await api.GET('/api/v1/rooms/{stream}/-/results.xlsx', { params: room, parseAs: 'text' });
  assert.match(ok(workbook), /^PK/);
  const bidder = { params: { path: { ...room.path, paddle: '12' } }, body: { name: 'Ann', bid_limit: 50_000 } };
  ok(await api.PUT('/api/v1/rooms/{stream}/-/bidders/{paddle}', bidder));
  const { bidders } = ok(await api.GET('/api/v1/rooms/{stream}/-/bidders', { params: room }));
  assert.deepEqual([bidders[0]?.name, bidders[0]?.committed], ['Ann', 12_000]);
  ok(await api.POST('/api/v1/rooms/{stream}/-/lots/{lot}/pass', lot('2')));
  assert.equal(ok(await api.POST('/api/v1/rooms/{stream}/-/sale/next', { params: room })).sale, 2);
  assert.equal(ok(await api.GET('/api/v1/rooms/{stream}/-/sale/earlier', { params: room })).sales[0]?.sold, 1);
}

async function cluster(api: Api, { stream, relay }: Scene) {
  assert.ok(ok(await api.GET('/api/v1/cluster/load')).nodes[0]?.version);
  ok(await api.PUT('/api/v1/cluster/tree', { body: { gateways: 3 } }));
  ok(await api.PUT('/api/v1/cluster/leader-region', { body: { region: 'default' } }));
  const { gateways, nodes, leader_region: leaderRegion } = ok(await api.GET('/api/v1/cluster'));
  assert.deepEqual([gateways, nodes.length, leaderRegion], [3, 2, 'default']);
  const nowhere = await api.PUT('/api/v1/cluster/leader-region', { body: { region: 'moon' } });
  assert.equal(nowhere.error?.detail, 'region: expected one with an origin: default');
  ok(await api.DELETE('/api/v1/cluster/leader-region'));
  const tree = { path: { stream }, query: { coming: 'all' } };
  assert.equal(ok(await api.GET('/api/v1/cluster/tree/{stream}', { params: tree })).nodes[1]?.name, relay);
  assert.ok(ok(await api.POST('/api/v1/cluster/join-tokens', { body: { role: 'relay', expires: '1m' } })).address);
  const params = { path: { node: relay } };
  ok(await api.PUT('/api/v1/cluster/nodes/{node}/trust', { params }));
  assert.equal(ok(await api.GET('/api/v1/cluster')).trusted_relays.length, 1);
  ok(await api.DELETE('/api/v1/cluster/nodes/{node}/trust', { params }));
  ok(await api.PUT('/api/v1/cluster/nodes/{node}/drain', { params }));
  ok(await api.DELETE('/api/v1/cluster/nodes/{node}/drain', { params }));
  ok(await api.DELETE('/api/v1/cluster/nodes/{node}', { params }));
}

async function sessions(api: Api, { stream }: Scene) {
  const [first] = ok(await api.GET('/api/v1/sessions', { params: { query: { stream } } })).sessions;
  assert.ok(first);
  ok(await api.DELETE('/api/v1/sessions/{session}', { params: { path: { session: first.id } } }));
}

async function fallback(api: Api, { away }: Scene) {
  const params = { path: { stream: away } };
  assert.equal(ok(await api.GET('/api/v1/streams/{stream}', { params })).fallback, true);
  ok(await api.DELETE('/api/v1/streams/{stream}/-/fallback', { params }));
  assert.equal((await api.DELETE('/api/v1/streams/{stream}/-/fallback', { params })).error?.type, 'no-fallback');
}

export async function callEverything(scene: Scene, observer: Middleware) {
  const api = createClient<paths>({ baseUrl: scene.url });
  api.use(observer);
  for (const part of [fallback, node, settings, ads, streams, rooms, sale, cluster, sessions]) await part(api, scene);
}
