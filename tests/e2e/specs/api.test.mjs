// The OpenAPI document: a TypeScript client generated from it calls every operation, and each answer fits its schema.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import Ajv from 'ajv/dist/2020.js';
import generate, { astToString } from 'openapi-typescript';
import ts from 'typescript';
import { publishRtmp } from '../lib/encoders.mjs';
import { ROOT, ports, startNode } from '../lib/node.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'sale/room-1';
const SMALL = { size: '320x180', gop: 15 };
// Below node_modules, so that the client finds its packages.
const BUILD = path.resolve(import.meta.dirname, '../node_modules/.cache/api');

/** Compiles the client strictly against the document's types, and loads it. */
async function compileClient(document) {
  const client = path.join(BUILD, 'client.mts');
  fs.mkdirSync(BUILD, { recursive: true });
  fs.copyFileSync(path.resolve(import.meta.dirname, '../api/client.mts'), client);
  fs.writeFileSync(path.join(BUILD, 'schema.mts'), astToString(await generate(structuredClone(document))));
  const options = { strict: true, noUncheckedIndexedAccess: true, module: ts.ModuleKind.NodeNext, types: ['node'] };
  const program = ts.createProgram([client], { ...options, typeRoots: [path.resolve(BUILD, '../../@types')] });
  const host = { getCanonicalFileName: (name) => name, getCurrentDirectory: () => BUILD, getNewLine: () => '\n' };
  assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(program), host), '');
  const { outputText } = ts.transpileModule(fs.readFileSync(client, 'utf8'), {
    compilerOptions: { module: ts.ModuleKind.ESNext, target: ts.ScriptTarget.ESNext },
  });
  fs.writeFileSync(path.join(BUILD, 'client.mjs'), outputText);
  return import(path.join(BUILD, 'client.mjs'));
}

/** Holds answers against the document. A member that a schema does not name is a failure too. */
function checker(document) {
  const close = (_, value) => (value?.properties ? { additionalProperties: false, ...value } : value);
  const components = JSON.parse(JSON.stringify(document.components), close);
  const ajv = new Ajv({ strict: false, validateFormats: false, allErrors: true });
  const succeeded = new Set();
  const failures = [];
  async function onResponse({ request, response, schemaPath }) {
    const { operationId, responses } = document.paths[schemaPath][request.method.toLowerCase()];
    if (response.ok) succeeded.add(operationId);
    const listed = responses[response.status];
    const described = listed?.$ref ? components.responses.Problem : listed;
    const type = response.headers.get('content-type');
    const fail = (why) => void failures.push(`${operationId} ${response.status}: ${why}`);
    if (!described) return fail('the status is not described');
    if (Object.keys(described.content ?? {}).join() !== (type ?? '')) return fail(`${type} is not described`);
    if (!type?.endsWith('json') || type.endsWith('ndjson')) return;
    if (!ajv.validate({ ...described.content[type].schema, components }, await response.clone().json())) {
      fail(JSON.stringify(ajv.errors));
    }
  }
  return { succeeded, failures, onResponse };
}

test('a generated client calls every operation, and every answer fits its schema', async (t) => {
  const away = 'zone/away';
  const image = path.join(ROOT, 'docs/images/console-stream.png');
  const node = await startNode('api', {
    env: {
      HEADWATER_FALLBACK: `[{streams="${away}",from="${image}"}]`,
      HEADWATER_RECORD: `[{streams="**",to="${scratchFolder()}",automatic=false}]`,
      HEADWATER_PULL: `[{stream="camera",from="rtsp://127.0.0.1:${await ports()}/a",when="watched"}]`,
      HEADWATER_RENDITIONS: '[{streams="**",ladder=["144p"]}]',
      HEADWATER_CAPTIONS: '[{streams="**",languages=["en"]}]',
      // Only the client switches to the backup, however busy the machine is.
      HEADWATER_INGEST__BACKUP_AFTER: '60s',
      HEADWATER_ROOMS__GUESTS: '**',
    },
  });
  t.after(() => node.kill());
  const relay = await startNode('api-relay', { join: node, relay: true, args: ['--name', 'edge'] });
  t.after(() => relay.kill());
  const document = await node.api('/api/v1/openapi.json');
  const { callEverything } = await compileClient(document);

  const main = publishRtmp('api-main', node, STREAM, SMALL);
  t.after(() => main.kill());
  const leaving = publishRtmp('api-leaving', node, away, SMALL);
  t.after(() => leaving.kill());
  await node.live(STREAM);
  const backup = publishRtmp('api-backup', node, `${STREAM}?role=backup`, SMALL);
  t.after(() => backup.kill());
  await until('the relay has the stream', async () => (await fetch(`${relay.url}/hls/${STREAM}/index.m3u8`)).ok);
  await until('the other stream has begun', async () => (await node.live(away)).tracks[0]?.codec);
  await leaving.kill();
  await until('its fallback is on', async () => (await node.live(away)).fallback);
  const chat = { method: 'POST', body: JSON.stringify({ kind: 'chat', id: 1, text: 'Good evening' }) };
  const { message: cursor } = await (await fetch(`${node.url}/rooms/${STREAM}?name=Ada`, chat)).json();

  const { succeeded, failures, onResponse } = checker(document);
  await callEverything({ url: node.url, stream: STREAM, away, cursor, relay: 'edge', until }, { onResponse });
  assert.deepEqual(failures, []);
  const operations = Object.values(document.paths).flatMap(Object.values);
  assert.deepEqual([...succeeded].sort(), operations.map(({ operationId }) => operationId).sort());
});
