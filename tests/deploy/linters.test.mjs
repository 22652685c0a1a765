// What cannot run without Docker, Kubernetes or a cloud is checked by its linters, and its settings by the node.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { BINARY, ROOT } from '../e2e/lib/node.mjs';
import { OUT } from '../e2e/lib/wait.mjs';

const SECRET = 'a-secret-for-this-test';
const run = (program, args, env = {}) =>
  execFileSync(program, args, { cwd: path.join(ROOT, 'deploy'), encoding: 'utf8', env: { ...process.env, ...env } });
const checkSettings = (env) => run(BINARY, ['check', 'debian/headwater.toml'], env);

for (const values of [
  'webrtc.mode=hostPort',
  'webrtc.mode=hostNetwork,webrtc.workers=2,relays.autoscaling.enabled=true',
  'relays.autoscaling.enabled=true,relays.autoscaling.unmetViewers=10,relays.autoscaling.unmetTranscodingCores=100m',
  'webrtc.mode=loadBalancer,webrtc.publicAddress=203.0.113.7',
]) {
  test(`the chart is valid with ${values}`, () => {
    run('helm', ['lint', '--strict', 'helm/headwater', '--set', values]);
    const file = path.join(OUT, 'chart.yaml');
    const text = run('helm', ['template', 'live', 'helm/headwater', '--set', values]);
    fs.writeFileSync(file, text);
    run('kubernetes-validate', ['--strict', file]);
    const known = { POD_NAME: 'live-origin-0', POD_IP: '10.0.0.5', HOST_IP: '203.0.113.5', POD_INDEX: '0' };
    const pods = text.split('\n---\n').filter((document) => document.includes('HEADWATER_'));
    assert.equal(pods.length, 2);
    for (const pod of pods) {
      const settings = [...pod.matchAll(/name: (HEADWATER_\w+), (?:value: "?(.*?)"? }$|valueFrom)/gm)];
      checkSettings(
        Object.fromEntries(
          settings.map(([, name, value = SECRET]) => [name, value.replace(/\$\((\w+)\)/g, (_, key) => known[key])]),
        ),
      );
    }
  });
}

test('the compose file has three origins and two relays with valid settings', () => {
  const { services } = JSON.parse(run('docker-compose', ['config', '--format', 'json'], { JOIN_SECRET: SECRET }));
  assert.equal(Object.keys(services).length, 5);
  for (const { environment } of Object.values(services)) checkSettings(environment);
});

test('the compose file gives the origins’ secret to no relay', () => {
  const secrets = { JOIN_SECRET: SECRET, RELAY_SECRET: 'the-secret-of-the-relays' };
  const { services } = JSON.parse(run('docker-compose', ['config', '--format', 'json'], secrets));
  for (const [name, { environment }] of Object.entries(services)) {
    checkSettings(environment);
    assert.equal(Object.values(environment).includes(SECRET), name.startsWith('origin'), name);
  }
});

test('the Dockerfile and the Terraform example are well formed', () => {
  run('hadolint', ['Dockerfile']);
  run('tofu', ['fmt', '-check', '-diff', '-recursive', 'terraform']);
});

test("the git host's workflows are well formed", () => {
  assert.equal(run('actionlint', []), '');
});
