// The node that serves the console, its cluster, and what the operator may do there.
import { call, get } from './api.js';

/** @import { Cluster, NodeInfo } from './types.js' */

/** A node answers this request by itself, so one that takes longer counts as unreachable. */
const NODE_TIMEOUT_MS = 8000;

/** Loaded before any view is built. */
export const session = /** @type {{node: NodeInfo, cluster: Cluster}} */ ({});

export async function loadSession() {
  const response = await call('node', { signal: AbortSignal.timeout(NODE_TIMEOUT_MS) });
  const node = await response.json();
  session.cluster = await get('cluster');
  // Without a quorum nobody leads, though the node still names the last leader.
  for (const member of session.cluster.nodes) member.leader &&= session.cluster.quorum;
  session.node = node;
}

export const isRelay = () => session.node.role === 'relay';

/** Whether settings, tokens and the audit log are available: they need `admin`, and an origin. */
export const mayManage = () => session.node.operator && !isRelay();
