// Helm 3 and 4 install and upgrade the chart against a real API server. It runs no pods and makes no balancers.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import https from 'node:https';
import os from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { ROOT, ports } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { TARGET } from '../e2e/lib/tools.mjs';
import { report, until } from '../e2e/lib/wait.mjs';
import { CHART, assertAwsAccepts, exposedAs, merge, parseManifest, portsOf, render } from './chart.mjs';

const TOOLS = path.join(TARGET, 'tools/deploy');
const HELMS = { 'Helm 3': `${TOOLS}/helm3/bin/helm`, 'Helm 4': `${TOOLS}/kubernetes/bin/helm` };
const TOKEN = randomUUID();
const NAMESPACE = '/api/v1/namespaces/default';
/** The last release knows all of these values. */
const SETUPS = {
  hostPort: {},
  hostNetwork: { webrtc: { mode: 'hostNetwork', workers: 2 }, relays: { autoscaling: { enabled: true } } },
  NodePort: { ...exposedAs('NodePort'), origins: { storage: '500M' } },
  LoadBalancer: exposedAs('LoadBalancer'),
};

const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-kubernetes-'));
/** The release whose balancers serve both TCP and UDP. */
const EARLY_RELEASE = '8889048';
const RELEASES = [EARLY_RELEASE, process.env.LAST_RELEASE];
const chartOf = (release) => `${folder}/${release}/deploy/helm/headwater`;
const CERTIFICATE = `${folder}/apiserver.crt`;
const programs = [];
let server;

async function api(route, method = 'GET', patch = undefined) {
  const headers = {
    authorization: `Bearer ${TOKEN}`,
    ...(patch && { 'content-type': 'application/merge-patch+json' }),
  };
  const options = { method, headers, ca: fs.readFileSync(CERTIFICATE), agent: false };
  const [response] = await once(https.request(server + route, options).end(JSON.stringify(patch)), 'response');
  const body = await text(response);
  assert.equal(response.statusCode, 200, body);
  return response.headers['content-type'] === 'application/json' ? JSON.parse(body) : body;
}

async function startApiServer() {
  const port = await ports(3);
  const [clients, peers] = [1, 2].map((offset) => `http://127.0.0.1:${port + offset}`);
  server = `https://127.0.0.1:${port}`;
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  fs.writeFileSync(`${folder}/accounts.key`, privateKey.export({ type: 'sec1', format: 'pem' }));
  fs.writeFileSync(`${folder}/tokens.csv`, `${TOKEN},test,test,system:masters\n`);
  const start = (name, args) => programs.push(new Program(name, `${TOOLS}/kubernetes/bin/${name}`, args));
  start('etcd', [
    `--data-dir=${folder}/etcd`,
    `--listen-client-urls=${clients}`,
    `--advertise-client-urls=${clients}`,
    `--listen-peer-urls=${peers}`,
    '--unsafe-no-fsync',
  ]);
  start('kube-apiserver', [
    `--etcd-servers=${clients}`,
    '--bind-address=127.0.0.1',
    '--advertise-address=127.0.0.1',
    '--endpoint-reconciler-type=none',
    `--secure-port=${port}`,
    `--cert-dir=${folder}`,
    `--token-auth-file=${folder}/tokens.csv`,
    `--service-account-issuer=${server}`,
    `--service-account-key-file=${folder}/accounts.key`,
    `--service-account-signing-key-file=${folder}/accounts.key`,
    '--service-cluster-ip-range=10.96.0.0/16',
    // Random node ports spare the first 128 of this range, so none takes one of the chart's by chance.
    '--service-node-port-range=31800-36000',
  ]);
  await until('the API server is ready', async () => (await api('/readyz')) && api(NAMESPACE), 120_000);
}

before(async () => {
  for (const release of RELEASES) {
    const chart = execFileSync('git', ['archive', `--prefix=${release}/`, release, 'deploy/helm'], { cwd: ROOT });
    execFileSync('tar', ['-x', '-C', folder], { input: chart });
  }
  await startApiServer();
  const config = {
    clusters: [{ name: 'test', cluster: { server, 'certificate-authority': CERTIFICATE } }],
    users: [{ name: 'test', user: { token: TOKEN } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace: 'default' } }],
    'current-context': 'test',
  };
  fs.writeFileSync(`${folder}/kubeconfig`, JSON.stringify(config), { mode: 0o600 });
  const helms = Object.values(HELMS).map((program) => run(program, ['version', '--short']).trim());
  report('kubernetes', { server: (await api('/version')).gitVersion, helms });
});

after(async () => {
  for (const program of programs.toReversed()) await program.kill();
  fs.rmSync(folder, { recursive: true });
});

/** Runs Helm without the user's environment, so that it knows no other cluster. */
function run(program, args, input) {
  const env = { HOME: folder, KUBECONFIG: `${folder}/kubeconfig` };
  return execFileSync(program, args, { env, input, encoding: 'utf8', stdio: 'pipe' });
}

async function services() {
  const { items } = await api(`${NAMESPACE}/services`);
  return items.filter(({ metadata }) => metadata.name.startsWith('live-'));
}

const byName = (list, read) => Object.fromEntries(list.map((service) => [service.metadata.name, read(service)]));
const addressesOf = ({ spec }) => [spec.clusterIP, spec.ports];

async function secrets() {
  const { data } = await api(`${NAMESPACE}/secrets/live`);
  return [data['join-secret'], data['relay-secret']].map((secret) => Buffer.from(secret, 'base64'));
}

/** An upgrade can succeed and yet lose a port, so the Services are compared with those of a new installation. */
async function assertServicesAsNew(values) {
  const installed = await services();
  const expected = Object.values(render(values)).filter(({ kind }) => kind === 'Service');
  assert.deepEqual(byName(installed, portsOf), byName(expected, portsOf));
  for (const service of installed.filter(({ spec }) => spec.type === 'LoadBalancer')) {
    assertAwsAccepts(service);
    assert.equal(service.spec.externalTrafficPolicy, 'Local');
  }
}

for (const [name, program] of Object.entries(HELMS)) {
  const helm = (verb, chart, values, ...flags) =>
    run(program, [verb, 'live', chart, '--values=-', ...flags], JSON.stringify(values));
  const install = (t, chart, values) => {
    t.after(() => run(program, ['uninstall', 'live']));
    helm('install', chart, values);
  };

  for (const [setup, values] of Object.entries(SETUPS)) {
    test(`${name}, ${setup}: CI renders the same objects`, () => {
      const both = [parseManifest(helm('template', CHART, values, '--kube-version=1.34.0')), render(values)];
      // It is random.
      for (const objects of both) delete objects['Secret/live'];
      assert.deepEqual(...both);
    });

    test(`${name}, ${setup}: the chart installs, and an upgrade keeps secrets and addresses`, async (t) => {
      install(t, CHART, values);
      await assertServicesAsNew(values);
      const kept = async () => [await secrets(), byName(await services(), ({ spec }) => spec)];
      const installed = await kept();
      helm('upgrade', CHART, { ...values, image: { tag: 'next' }, config: '[recording]\nspool = "100MiB"' });
      assert.deepEqual(await kept(), installed);
      const { spec } = await api('/apis/apps/v1/namespaces/default/statefulsets/live-origin');
      const [{ image, env }] = spec.template.spec.containers;
      assert.equal(image, 'headwater:next');
      assert.ok(!env.some((variable) => variable.name === 'HEADWATER_RECORDING__SPOOL'));
    });

    // With --reuse-values, the templates get that release's defaults.
    for (const release of RELEASES) {
      for (const flag of ['--reset-values', '--reuse-values']) {
        test(`${name}, ${setup}: release ${release} upgrades with ${flag}`, async (t) => {
          install(t, chartOf(release), values);
          const kept = async () => {
            const unbalanced = (await services()).filter(({ spec }) => spec.type !== 'LoadBalancer');
            const policies = byName(unbalanced, ({ spec }) => spec.externalTrafficPolicy);
            return [await secrets(), byName(unbalanced, addressesOf), policies];
          };
          const installed = await kept();
          helm('upgrade', CHART, values, flag);
          await assertServicesAsNew(values);
          assert.deepEqual(await kept(), installed);
        });
      }
    }
  }

  test(`${name}: balancers of an early release that serve TCP and UDP keep both`, async (t) => {
    install(t, chartOf(EARLY_RELEASE), SETUPS.LoadBalancer);
    const installed = await services();
    const status = { loadBalancer: { ingress: [{ ip: '203.0.113.7' }] } };
    for (const { metadata, spec } of installed) {
      if (spec.type === 'LoadBalancer') await api(`${NAMESPACE}/services/${metadata.name}/status`, 'PATCH', { status });
    }
    for (const tag of ['next', 'later']) {
      helm('upgrade', CHART, { ...SETUPS.LoadBalancer, image: { tag } });
      assert.deepEqual(byName(await services(), addressesOf), byName(installed, addressesOf));
    }
  });

  test(`${name}: the values for AWS in docs/deploy.md install`, async (t) => {
    const [, example] = /```yaml\n(.*?)```/s.exec(fs.readFileSync(path.join(ROOT, 'docs/deploy.md'), 'utf8'));
    t.after(() => run(program, ['uninstall', 'live']));
    run(program, ['install', 'live', CHART, '--values=-'], example);
    const balancers = (await services()).filter(({ spec }) => spec.loadBalancerClass);
    assert.equal(balancers.length, 9);
    balancers.forEach(assertAwsAccepts);
  });

  test(`${name}: upgrades change the mode and the Services' types`, async (t) => {
    install(t, chartOf(process.env.LAST_RELEASE), {});
    const settings = { loadBalancerClass: 'service.k8s.aws/nlb', loadBalancerSourceRanges: ['198.51.100.0/24'] };
    const balanced = merge(exposedAs('LoadBalancer', settings), { relays: { service: { type: 'LoadBalancer' } } });
    const upgrade = (values) => {
      helm('upgrade', CHART, values);
      return assertServicesAsNew(values);
    };
    await upgrade(exposedAs('NodePort'));
    await upgrade(balanced);
    assert.throws(() => upgrade(exposedAs('NodePort')), /live-origin-0: first delete it/);
    for (const index of [0, 1, 2]) await api(`${NAMESPACE}/services/live-origin-${index}`, 'DELETE');
    await upgrade(exposedAs('NodePort'));
    await upgrade(SETUPS.hostNetwork);
  });
}
