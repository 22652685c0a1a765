// Renders the chart without Helm, and reads what it makes.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { ROOT } from '../e2e/lib/node.mjs';
import { TARGET } from '../e2e/lib/tools.mjs';

const yaml = createRequire(path.join(ROOT, 'tests/e2e/'))('yaml');

export const CHART = path.join(ROOT, 'deploy/helm/headwater');

/** Values that give this type to the Services for publishers, for viewers and of each origin. */
export function exposedAs(type, more = {}) {
  const service = { type, ...more };
  return { ingest: service, http: service, webrtc: { mode: 'loadBalancer', publicAddress: '203.0.113.7', service } };
}

export function merge(defaults, values) {
  if (defaults?.constructor !== Object || values?.constructor !== Object) return values;
  const merged = Object.entries(values).map(([key, value]) => [key, merge(defaults[key], value)]);
  return { ...defaults, ...Object.fromEntries(merged) };
}

/** The objects of a manifest, by `KIND/NAME`. */
export function parseManifest(text) {
  const objects = text.split(/^---$/m).map((document) => yaml.parse(document));
  return Object.fromEntries(
    objects.filter(Boolean).map((object) => [`${object.kind}/${object.metadata.name}`, object]),
  );
}

/** The objects of a release called `live`. `installed` has those that the cluster has already. */
export function render(values = {}, { installed = {}, version = 'v1.34.0' } = {}) {
  const read = (file) => yaml.parse(fs.readFileSync(path.join(CHART, file), 'utf8'));
  const input = JSON.stringify({
    Values: merge(read('values.yaml'), values),
    Chart: { AppVersion: read('Chart.yaml').appVersion },
    Release: { Name: 'live', Namespace: 'default' },
    Capabilities: { KubeVersion: { Version: version } },
    Installed: installed,
  });
  const renderer = path.join(TARGET, 'tools/render-chart');
  return parseManifest(execFileSync(renderer, [CHART], { input, encoding: 'utf8', stdio: 'pipe' }));
}

export const portsOf = ({ spec }) => spec.ports.map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`).sort();

/** The checks of `EnsureLoadBalancer` in kubernetes/cloud-provider-aws. */
export function assertAwsAccepts({ metadata: { name }, spec }) {
  assert.equal(spec.sessionAffinity ?? 'None', 'None', `${name} has no affinity`);
  assert.equal(new Set(spec.ports.map(({ protocol = 'TCP' }) => protocol)).size, 1, `${name} has one protocol`);
  assert.equal(spec.loadBalancerIP, undefined, `${name} asks for no address`);
}
