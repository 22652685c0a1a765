// What the library does with redirects, and with the nodes' short list.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Servers } from '../../origin/web/sdk/servers.js';
import { refuseConnection } from './fakes/network.mjs';
import { Presenter } from './fakes/presenter.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

/** The first of three nodes sends its clients on to the third. */
function redirectingWorld(t) {
  const world = newWorld(t, { nodes: 3 });
  [, , world.nodes[0].sendsOnTo] = world.nodes;
  return world;
}

for (const protocol of ['webrtc', 'http']) {
  test(`by ${protocol}, a player stays with the node that it is sent on to, and leaves it when it dies`, async (t) => {
    const world = redirectingWorld(t);
    const { clock, network, nodes } = world;
    world.cluster.publish(STREAM);
    const viewer = new Viewer(world, { protocol });
    await viewer.plays({ node: nodes[2] });
    const atFirst = () => network.requests(new RegExp(nodes[0].url)).length;
    const before = atFirst();
    await clock.pass(5000);
    assert.deepEqual([atFirst(), viewer.player.stats.reconnects], [before, 0]);
    nodes[0].kill();
    nodes[2].kill();
    await viewer.plays({ node: nodes[1] });
  });

  test(`by ${protocol}, a player that cannot reach the node that it is sent on to plays where it is`, async (t) => {
    const world = redirectingWorld(t);
    world.network.intercept(new RegExp(world.nodes[2].url), refuseConnection);
    world.nodes[1].sendsOnTo = world.nodes[0].sendsOnTo;
    world.cluster.publish(STREAM);
    await new Viewer(world, { protocol }).plays();
  });

  test(`by ${protocol}, a player whose page names its nodes is sent to no other`, async (t) => {
    const world = redirectingWorld(t);
    world.cluster.publish(STREAM);
    await new Viewer(world, { protocol, servers: [world.nodes[0].url] }).plays({ node: world.nodes[0] });
    assert.deepEqual(world.network.requests(new RegExp(world.nodes[2].url)), []);
  });
}

test('a publisher that is sent on watches and ends its session at the new node', async (t) => {
  const world = redirectingWorld(t);
  const { clock, nodes } = world;
  const { publisher, seen } = await new Presenter(world).goLive();
  nodes[0].kill();
  await clock.pass(5000);
  assert.deepEqual([nodes[2].sessions.length, seen.states], [1, ['connecting', 'live']]);
  publisher.stop();
  await clock.until('the session has ended', () => nodes[2].sessions.length === 0);
});

const node = (name, more) => ({ name, region: 'near', state: 'up', http: [`https://${name}`], ...more });
const namesOf = (servers) => servers.list.map(({ url }) => new URL(url).host);

test('each ranked list replaces the last, and the address of the page stays as the last resort', (t) => {
  newWorld(t);
  const servers = new Servers('https://live');
  const ranked = (own, ...others) => [node(own, { this: true }), ...others].map((one, rank) => ({ ...one, rank }));
  servers.merge(ranked('a', node('c', { region: 'far' }), node('b')), 'https://live');
  assert.deepEqual(namesOf(servers), ['live', 'c', 'b']);
  const [, , known] = servers.list;
  const down = { state: 'down' };
  servers.merge(ranked('d', node('e'), node('b', down), node('f', down)), 'https://d');
  assert.deepEqual(namesOf(servers), ['d', 'e', 'b', 'live']);
  assert.equal(servers.list[2], known);
});

test("of an older node's whole list, those of its region are kept first", (t) => {
  newWorld(t);
  const far = Array.from({ length: 500 }, (_, number) => node(`far-${number}`, { region: 'far' }));
  const servers = new Servers('https://a');
  servers.merge([...far, node('a', { this: true }), node('b')]);
  assert.deepEqual(namesOf(servers).slice(0, 2), ['a', 'b']);
  assert.ok(servers.list.length <= 32);
});
