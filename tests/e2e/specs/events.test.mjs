// The server-sent events of a WHEP session, read by a browser's EventSource. Refusals are tested in `origin/tests`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { leave, publishPattern, useFixture } from '../lib/fixture.mjs';
import { until } from '../lib/wait.mjs';

const fixture = useFixture('events');
const RELATION = 'urn:ietf:params:whep:ext:core:server-sent-events';
const ALL = ['active', 'inactive', 'layers', 'reconnect', 'viewercount'];

/** Runs in the page: opens a WHEP session and records its events. */
async function watch(stream, relation, wanted) {
  const peer = new RTCPeerConnection();
  peer.addTransceiver('video', { direction: 'recvonly' });
  await peer.setLocalDescription(await peer.createOffer());
  const answer = await fetch(`/whep/${stream}`, {
    method: 'POST',
    body: peer.localDescription.sdp,
    headers: { 'content-type': 'application/sdp' },
  });
  await peer.setRemoteDescription({ type: 'answer', sdp: await answer.text() });
  const link = answer.headers.get('link').match(`<([^>]*)>; rel="${relation}"; events="([^"]*)"`);
  const created = await fetch(link[1], {
    method: 'POST',
    body: JSON.stringify(wanted),
    headers: { 'content-type': 'application/json' },
  });
  const feed = created.headers.get('location');
  const source = new EventSource(feed);
  const events = [];
  for (const name of link[2].split(',')) {
    source.addEventListener(name, ({ data }) => events.push([name, JSON.parse(data)]));
  }
  window.events = { events, source, peer };
  return { offered: link[2], status: created.status, feed };
}

test('a viewer receives events about the publisher and other viewers', async () => {
  const publisher = await publishPattern(fixture, 'show');
  const page = await fixture.open('viewer', '/');
  const session = await page.evaluate(`(${watch})('show', '${RELATION}', ${JSON.stringify(ALL)})`);
  assert.equal(session.offered, ALL.join());
  assert.equal(session.status, 201);
  assert.match(session.feed, new RegExp(`^/whep/show/-/[0-9a-f]+/sse/${ALL.join()}$`));

  const events = () => page.evaluate(() => window.events.events);
  const receives = (event) =>
    until(`the event ${JSON.stringify(event)}`, async () => {
      const all = await events();
      return all.some((one) => JSON.stringify(one) === JSON.stringify(event));
    });
  await receives(['active', {}]);
  await receives(['viewercount', { viewercount: 1 }]);
  const layers = await until('the layers', async () => (await events()).find(([name]) => name === 'layers'));
  const [{ rid, width, height, bitrate }] = layers[1][0];
  assert.deepEqual([rid, width, height, bitrate > 0], ['video', 640, 360, true]);

  const other = await fixture.open('other', '/');
  await other.evaluate(`(${watch})('show', '${RELATION}', ['inactive'])`);
  await receives(['viewercount', { viewercount: 2 }]);
  await leave(publisher);
  await receives(['inactive', {}]);
  const [[kind]] = await events();
  assert.equal(kind, 'active', 'the first event is the current state');
  const others = await until('the other viewer', async () => {
    const all = await other.evaluate(() => window.events.events);
    return all.length > 0 && all;
  });
  assert.deepEqual(others, [['inactive', {}]], 'it receives only the events it subscribed to');
  const stopped = fixture.node.stop();
  await receives(['reconnect', {}]);
  await stopped;
});
