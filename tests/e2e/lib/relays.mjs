// Two relays in another region, one of which gets each stream from the other.
import { execFileSync } from 'node:child_process';
import { BINARY, startNode } from './node.mjs';
import { until } from './wait.mjs';

export async function startRelays(name, origin) {
  const nodes = [];
  for (const number of [1, 2])
    nodes.push(await startNode(`${name}-relay-${number}`, { args: ['--region', 'far'], join: origin, relay: true }));
  execFileSync(BINARY, ['cluster', 'set', '--gateways', '1', '--api', origin.url]);
  /** The one that is two hops from the stream's owner. */
  const leafOf = (stream) =>
    until('one relay is planned below the other', async () => {
      const { nodes: planned } = await origin.api(`/api/v1/cluster/tree/${stream}`);
      return nodes[planned.find(({ depth }) => depth === 2)?.id - 2];
    });
  return { nodes, leafOf };
}
