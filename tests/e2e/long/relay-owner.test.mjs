// A browser publishes at a relay far from the origins, and is watched at the neighbour. Then that relay is killed.
// The network has 40 ms and 1 % loss between its three regions. `tests/run long relay-owner` runs it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { after, test } from 'node:test';
import { launch, open, read, waitForFrames } from '../lib/browser.mjs';
import { playAll, publishPattern } from '../lib/fixture.mjs';
import { measureWhep } from '../lib/latency.mjs';
import { BINARY, FAVOUR } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { downloadText, scratchFolder } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'live/cam';
const ORIGINS = ['a1', 'a2', 'a3'];
const NAMES = [...ORIGINS, 'b1', 'b2', 'c1'];
const EXTRA_LATENCY_MS = 30;
const FAILOVER_MS = 2000;

const folder = scratchFolder();
const programs = new Map();
after(async () => {
  for (const [name, program] of [...programs].reverse()) {
    if (name === 'wan') program.child.stdin.end();
    await (name === 'wan' ? program.exited : program.kill());
  }
});

const numberOf = (name) => NAMES.indexOf(name) + 1;
/** Where this machine reaches a node without delay. */
const urlOf = (name) => `http://10.98.0.${numberOf(name)}:8080`;
const inside = (name, ...words) => ['netns', 'exec', `hw-${name}`, ...words];

async function startNetwork() {
  const hosts = NAMES.map((name) => `${name}=${name[0]}`);
  const wan = new Program('relay-owner-wan', path.join(path.dirname(BINARY), 'wan'), hosts, {}, 'pipe');
  programs.set('wan', wan);
  await until('the network is up', () => wan.log().includes('Ctrl-D'));
}

async function startNode(name) {
  const isOrigin = ORIGINS.includes(name);
  const asked = inside('a1', BINARY, 'cluster', 'join-token', ...(isOrigin ? [] : ['--trusted']));
  const env = {
    HEADWATER_AUTH__OPEN: 'true',
    HEADWATER_HTTP__LISTEN: '0.0.0.0:8080',
    HEADWATER_CLUSTER__HTTP: urlOf(name),
    HEADWATER_CLUSTER__LISTEN: `10.99.0.${numberOf(name)}:4443`,
    HEADWATER_WEBRTC__PUBLIC_ADDRESSES: `10.98.0.${numberOf(name)}`,
    ...(!isOrigin && { HEADWATER_CLUSTER__ROLE: 'relay', HEADWATER_CLUSTER__ACCEPT_PUBLISHERS: 'true' }),
    ...(name !== 'a1' && {
      HEADWATER_CLUSTER__JOIN: '10.99.0.1:4443',
      HEADWATER_JOIN_TOKEN: execFileSync('ip', asked, { encoding: 'utf8', stdio: 'pipe' }).trim(),
    }),
  };
  const serve = [FAVOUR, BINARY, 'serve', '--name', name, '--region', name[0], '--data', path.join(folder, name)];
  programs.set(name, new Program(`relay-owner-${name}`, 'ip', inside(name, ...serve), env));
  await until(`${name} is ready`, async () => (await fetch(`${urlOf(name)}/readyz`)).ok);
}

test('a publisher at a relay is watched at its neighbour, and goes on there', { timeout: 300_000 }, async (t) => {
  await startNetwork();
  for (const name of NAMES) await startNode(name);
  const browser = await launch();
  t.after(() => browser.close());
  const at = (name) => ({ open: (page, route) => open(browser, `relay-owner-${page}`, urlOf(name) + route) });

  const publisher = await publishPattern(at('b1'), STREAM);
  const atOwner = await measureWhep(at('b1'), STREAM);
  const atNeighbour = await measureWhep(at('b2'), STREAM);
  const viewer = await playAll(at('b2'), STREAM, { hls: false, audio: false });

  const killedAt = performance.now();
  await programs.get('b1').kill();
  await until('the neighbour has frames of the publisher', async () => {
    const { sessions } = await (await fetch(`${urlOf('b2')}/api/v1/sessions`)).json();
    return sessions.some((session) => session.role === 'publisher' && session.frames_in > 0);
  });
  const failoverMs = Math.round(performance.now() - killedAt);
  await waitForFrames(viewer, 'whep');
  report('relay-owner', { atOwner, atNeighbour, failoverMs });

  assert.equal((await read(publisher, 'publisher')).phase, 'live');
  assert.equal((await read(viewer, 'whep')).reconnects, 0);
  for (const name of ORIGINS) {
    const metrics = await downloadText(`${urlOf(name)}/metrics`);
    assert.equal(/^headwater_relay_received_frames_total (\d+)/m.exec(metrics)?.[1] ?? '0', '0', `frames at ${name}`);
  }
  assert.ok(atNeighbour.p50 <= atOwner.p50 + EXTRA_LATENCY_MS, 'the goal for latency');
  assert.ok(failoverMs <= FAILOVER_MS, 'the goal for a failover');
});
