// Asks the node's program for what the generated pages say.
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { BINARY, ROOT, startNode } from '../lib/node.mjs';
import { apiPage } from './api.mjs';
import { configurationPage } from './configuration.mjs';

const FOLDER = path.join(ROOT, 'docs/reference');

/** Each file of `docs/reference`, with the text that it should have. */
export async function referencePages() {
  const defaults = execFileSync(BINARY, ['config', 'default'], { encoding: 'utf8' });
  const node = await startNode('reference');
  const openapi = await node.api('/api/v1/openapi.json').finally(() => node.stop());
  return [
    { file: path.join(FOLDER, 'configuration.md'), text: configurationPage(defaults) },
    { file: path.join(FOLDER, 'api.md'), text: apiPage(openapi) },
  ];
}
