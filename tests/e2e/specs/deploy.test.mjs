// What can be checked of the chart, the unit and the images in seconds. `tests/run long deploy` uses the real tools.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { assertAwsAccepts, exposedAs, merge, portsOf, render } from '../../deploy/chart.mjs';
import { RECORD_CONFIG, waitForRecording } from '../../deploy/recording.mjs';
import { BINARY, ROOT } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';

const read = (file) => fs.readFileSync(path.join(ROOT, 'deploy', file), 'utf8');
const ofType = (objects, type) => Object.values(objects).filter(({ spec }) => spec?.type === type);
const originPod = (...args) => render(...args)['StatefulSet/live-origin'].spec.template.spec;

function originSettings(values, key) {
  const [{ env }] = originPod(values).containers;
  return env.filter(({ name }) => name === key).map(({ value }) => value);
}

function assertNodeAccepts(env) {
  execFileSync(BINARY, ['check', path.join(ROOT, 'deploy/debian/headwater.toml')], { env, stdio: 'pipe' });
}

test('every port can be on a balancer that AWS accepts', () => {
  const more = { origins: { replicas: 1 }, relays: { service: { type: 'LoadBalancer' } } };
  const balancers = ofType(render({ ...exposedAs('LoadBalancer'), ...more }), 'LoadBalancer');
  balancers.forEach(assertAwsAccepts);
  assert.deepEqual(Object.fromEntries(balancers.map((service) => [service.metadata.name, portsOf(service)])), {
    'live-ingest': ['1935/TCP', '8080/TCP'],
    'live-ingest-udp': ['8890/UDP'],
    'live-http': ['8080/TCP'],
    'live-relays': ['8080/TCP'],
    'live-origin-0': ['31800/TCP', '31900/TCP'],
    'live-origin-0-udp': ['31900/UDP'],
  });
});

test('TCP and UDP share a Service that is no balancer, that serves both already, or that is told to', () => {
  const isMixed = (...args) => portsOf(render(...args)['Service/live-ingest']).includes('8890/UDP');
  const mixed = exposedAs('LoadBalancer', { mixedProtocols: true });
  for (const values of [{}, exposedAs('NodePort'), mixed]) assert.ok(isMixed(values));
  const installed = render(mixed);
  assert.ok(!isMixed(exposedAs('LoadBalancer'), { installed }), 'a pending balancer is split');
  installed['Service/live-ingest'].status = { loadBalancer: { ingress: [{ ip: '203.0.113.7' }] } };
  assert.ok(isMixed(exposedAs('LoadBalancer'), { installed }));
  assert.ok(!isMixed(exposedAs('LoadBalancer', { mixedProtocols: false }), { installed }));
});

test('exposed Services keep the addresses of clients, unless they are set or installed otherwise', () => {
  const policies = (type, more, cluster) => {
    const services = ofType(render(exposedAs(type, more), cluster), type);
    return [...new Set(services.map(({ spec }) => spec.externalTrafficPolicy))];
  };
  assert.deepEqual(policies('ClusterIP'), [undefined]);
  assert.deepEqual(policies('NodePort'), ['Local']);
  assert.deepEqual(policies('LoadBalancer'), ['Local']);
  assert.deepEqual(policies('LoadBalancer', { externalTrafficPolicy: 'Cluster' }), ['Cluster']);
  const installed = render(exposedAs('NodePort', { externalTrafficPolicy: 'Cluster' }));
  assert.deepEqual(policies('NodePort', {}, { installed }), ['Cluster']);
  assert.deepEqual(policies('NodePort', { externalTrafficPolicy: 'Local' }, { installed }), ['Local']);
});

test('each balancer of an origin can have its own address', () => {
  const shared = { annotations: { scheme: 'public', address: 'any' }, loadBalancerClass: 'service.k8s.aws/nlb' };
  const values = merge(exposedAs('LoadBalancer', shared), {
    webrtc: { publicAddress: ['203.0.113.7', '203.0.113.8'] },
    serviceAnnotations: { 'origin-0-udp': { address: 'own' } },
  });
  assert.throws(() => render(values), /set publicUrl/);
  values.publicUrl = 'https://$(POD_NAME).example.org';
  const { 'Service/live-origin-0-udp': first, 'Service/live-origin-1-udp': second } = render(values);
  assert.deepEqual(first.metadata.annotations, { scheme: 'public', address: 'own' });
  assert.deepEqual(second.metadata.annotations, shared.annotations);
  assert.equal(first.spec.loadBalancerClass, shared.loadBalancerClass);
  assert.ok(first.spec.publishNotReadyAddresses, 'a draining origin keeps its viewers');
  const [addresses] = originSettings(values, 'HEADWATER_WEBRTC__PUBLIC_ADDRESSES');
  assert.equal(addresses, '203.0.113.7,203.0.113.8');
  assertNodeAccepts({ HEADWATER_WEBRTC__PUBLIC_ADDRESSES: addresses });
});

test('a pod behind a balancer serves on before it drains', () => {
  const delays = (...args) => {
    const { containers, terminationGracePeriodSeconds } = originPod(...args);
    return [containers[0].lifecycle?.preStop.sleep.seconds, terminationGracePeriodSeconds];
  };
  const balanced = { http: { type: 'LoadBalancer' } };
  assert.deepEqual(delays({}), [undefined, 30]);
  assert.deepEqual(delays(balanced), [30, 60]);
  assert.deepEqual(delays({ ...balanced, stopDelaySeconds: 0 }), [undefined, 30]);
  assert.deepEqual(delays(balanced, { version: 'v1.29.8-eks-a737599' }), [undefined, 30]);
});

test('the spool fits the volume, unless the user sets it', () => {
  const key = 'HEADWATER_RECORDING__SPOOL';
  const spools = (values) => originSettings(values, key);
  assert.deepEqual(spools({}), ['1536MiB']);
  assertNodeAccepts({ [key]: '1536MiB' });
  const sizes = ['1.5Gi', '500M', '2e9', 2e9, '1Ti'].map((storage) => spools({ origins: { storage } })[0]);
  assert.deepEqual(sizes, ['1152MiB', '357MiB', '1430MiB', '1430MiB', undefined]);
  assert.throws(() => spools({ origins: { storage: '2GB' } }), /give a size such as 2Gi/);

  for (const config of [
    '[recording]\r\nspool = "1GiB"',
    'recording.spool="1GiB"',
    'recording = { "spool" = "1GiB" }',
  ]) {
    assert.deepEqual(spools({ config }), [], config);
  }
  assert.deepEqual(spools({ config: '[recording]\n# spool = "8GiB"' }), ['1536MiB']);
  assert.deepEqual(spools({ extraEnv: [{ name: key, value: '1GiB' }] }), ['1GiB']);
});

/** Records the demo in a tree of folders of which only `data` can be written. */
async function recordsIn(t, name, { data, workingDirectory = '/' }) {
  const root = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-deploy-'));
  fs.mkdirSync(root + data, { recursive: true });
  fs.writeFileSync(`${root}/headwater.toml`, RECORD_CONFIG);
  const script = `ip link set lo up
    mount --bind "$TREE" "$TREE"
    mount --bind "$TREE${data}" "$TREE${data}"
    mount -o remount,bind,ro "$TREE"
    cd "$TREE${workingDirectory}"
    exec "$0" demo -c "$TREE/headwater.toml" --data "$TREE${data}"`;
  const env = { TREE: root, HEADWATER_DEMO__SPORTS: 'false' };
  const node = new Program(name, 'unshare', ['--mount', '--net', 'sh', '-ec', script, BINARY], env);
  t.after(async () => {
    await node.kill();
    fs.rmSync(root, { recursive: true });
  });
  await waitForRecording(root + data);
}

const valueOf = (text, key) => new RegExp(`^${key}[= ](.*)`, 'm').exec(text)?.[1];
const stages = read('Dockerfile').split(/^(?=FROM )/m);

test('the folder of docs/record.md can be written where the unit starts the node', (t) => {
  const unit = read('debian/headwater.service');
  const data = `/var/lib/${valueOf(unit, 'StateDirectory')}`;
  return recordsIn(t, 'deploy-unit', { data, workingDirectory: valueOf(unit, 'WorkingDirectory') });
});

test('the folder of docs/record.md can be written where the image starts the node', (t) => {
  const image = stages.at(-1);
  return recordsIn(t, 'deploy-image', { data: valueOf(image, 'VOLUME'), workingDirectory: valueOf(image, 'WORKDIR') });
});

test('the Dockerfile has a target with ffmpeg, which starts the node as the default does', () => {
  const variant = stages.find((stage) => /^FROM \S+ AS ffmpeg\n/.test(stage));
  assert.match(variant, /apt-get install [^&]* ffmpeg /);
  assert.match(stages.at(-1), /^FROM scratch\n/);
  const start = (stage) => stage.match(/^(USER|WORKDIR|VOLUME|EXPOSE|HEALTHCHECK|ENTRYPOINT|CMD) .*|HEADWATER_\S+/gm);
  assert.deepEqual(start(variant), start(stages.at(-1)));
});
