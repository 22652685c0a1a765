// The tokens that the cluster has signed. It keeps no tokens, so the list comes from the audit log.
import { get, refreshNow } from './api.js';
import { h, render } from './dom.js';
import { dateTime, rightsOf } from './format.js';
import { Pager, noMatch } from './pager.js';
import { session } from './session.js';
import { askForToken, askToRevoke, askToRevokePasted } from './token-forms.js';
import {
  actions,
  banner,
  button,
  emptyState,
  note,
  pageHead,
  pending,
  pill,
  row,
  rowButton,
  table,
  tags,
} from './widgets.js';

/** @import { AuditEntry, AuditPage, Claims, View } from './types.js' */
/** @typedef {{claims: Claims, made: AuditEntry, isRevoked: boolean}} Token */

const QUERY = { operation: 'createToken,revokeToken,rotateTokenKey', limit: 1000 };
const REFRESH_MS = 15_000;

/** @param {AuditEntry[]} entries newest first, so a revocation comes before its token */
function tokensIn(entries) {
  /** @type {Token[]} */
  const tokens = [];
  const revoked = new Set();
  let isKeyRotated = false;
  for (const entry of entries) {
    const claims = entry.details ?? {};
    if (entry.operation === 'rotateTokenKey') {
      isKeyRotated = true;
    } else if (entry.operation === 'revokeToken') {
      revoked.add(entry.path.split('?')[0].split('/').pop());
    } else {
      const isRevoked = isKeyRotated || revoked.has(claims.jti) || revoked.has(encodeURIComponent(claims.jti ?? ''));
      tokens.push({ claims, made: entry, isRevoked });
    }
  }
  return tokens;
}

/** @param {Token} token */
function tokenRow({ claims, made, isRevoked }) {
  const expires = (claims.exp ?? 0) * 1000;
  const isValid = !isRevoked && expires > Date.now();
  const ended = isRevoked ? pill('Revoked', 'bad') : pill('Expired');
  return row(
    String(made.id),
    [
      h('span', { class: claims.sub ? 'name' : 'note' }, claims.sub ?? 'No subject'),
      note(h('code', { title: claims.jti }, claims.jti?.slice(0, 12))),
    ],
    tags(rightsOf(claims)),
    [dateTime(made.time), note(`by ${made.subject ?? made.address}`)],
    dateTime(expires),
    isValid ? pill('Valid', 'good') : ended,
    actions(isValid && rowButton('Revoke', claims.sub ?? claims.jti ?? '', () => askToRevoke(claims))),
  );
}

/** @returns {View} */
export function tokensView() {
  const pager = new Pager('Search by subject, stream or id', draw);
  const list = pending();
  /** @type {Token[] | null} */
  let tokens = null;
  let auditPages = 1;
  let hasOlder = false;

  function loadOlder() {
    auditPages += 1;
    refreshNow();
  }

  function draw() {
    if (!tokens) return;
    const found = tokens.filter(({ claims }) => pager.matches(claims.sub, claims.jti, ...rightsOf(claims)));
    const nothing =
      tokens.length > 0
        ? noMatch()
        : emptyState(
            'No tokens yet',
            'Tokens that are made here or by the API are listed for as long as the audit log has them.',
          );
    render(
      list,
      !session.node.protected &&
        banner('warn', 'The cluster ignores tokens until it has an access rule, a user or a key.'),
      hasOlder &&
        banner(
          '',
          'The list and the search cover only the newest tokens. ',
          button('Load older ones', loadOlder, 'small'),
        ),
      found.length > 0
        ? table('Tokens', ['Subject', 'Allows', 'Made', 'Expires', 'State', ''], pager.pageOf(found).map(tokenRow))
        : nothing,
      pager.controls(found.length),
    );
  }

  async function refresh() {
    /** @type {AuditPage} */
    let page = await get('audit', QUERY);
    const { entries } = page;
    for (let loaded = 1; loaded < auditPages && page.next !== null; loaded += 1) {
      page = await get('audit', { ...QUERY, before: page.next });
      entries.push(...page.entries);
    }
    hasOlder = page.next !== null;
    tokens = tokensIn(entries);
    draw();
  }

  const content = [
    pageHead(
      'Tokens',
      'A token lets its holder play, publish or use the API until it expires.',
      button('Make a token', askForToken, 'main'),
      button('Revoke another token', askToRevokePasted),
    ),
    h('div', { class: 'toolbar' }, pager.searchField),
    list,
  ];
  return { title: 'Tokens', content, refresh, intervalMs: REFRESH_MS };
}
