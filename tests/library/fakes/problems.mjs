// The node's error responses (RFC 9457), as in `origin/node/http/src/errors.rs` and `origin/base/access/src/refusal.rs`.

/** A fake's handler throws it, and its node sends it. */
export class Problem extends Error {
  constructor(status, type, title, detail, retryAfter = null) {
    super(detail);
    this.document = { type, title, status, detail };
    this.retryAfter = retryAfter;
  }

  toResponse() {
    const headers = { 'content-type': 'application/problem+json' };
    if (this.retryAfter !== null) headers['retry-after'] = String(this.retryAfter);
    return new Response(JSON.stringify(this.document), { status: this.document.status, headers });
  }
}

export const notFound = () => new Problem(404, 'not-found', 'Not found', 'there is nothing at this address');

export const noSuchStream = (name) =>
  new Problem(404, 'stream-not-found', 'Stream not found', `${name} has no publisher; try again when it is live`, 2);

export const streamBusy = (name) =>
  new Problem(409, 'stream-busy', 'Stream has a publisher', `${name} has a publisher`);

export const noSuchSession = () =>
  new Problem(404, 'session-not-found', 'Session not found', 'there is no such session, or it has ended');

export const sessionKicked = () =>
  new Problem(410, 'session-kicked', 'Session ended', 'an operator has ended this session');

export const sessionReplaced = () =>
  new Problem(404, 'session-replaced', 'Session ended', 'another publisher has taken over the stream');

export const limitReached = () => new Problem(503, 'limit-reached', 'Limit reached', 'too many sessions', 2);

export const shuttingDown = () => new Problem(503, 'shutting-down', 'Shutting down', 'the node is shutting down', 2);

export const tokenMissing = () => new Problem(401, 'not-allowed', 'Not allowed', 'this needs a token');

export const tokenExpired = () => new Problem(401, 'token-invalid', 'Invalid token', 'the token has expired');

export const notAllowed = (detail) => new Problem(403, 'not-allowed', 'Not allowed', detail);

export const passExpired = () => notAllowed('the pass in this address has expired: start again, with a token');

export const webhookFailed = () => notAllowed("the operator's service (webhook) failed: status 502");
