// A cluster's access control: tokens, and the passes that stand for them in HTTP addresses.
import { notAllowed, passExpired, tokenExpired, tokenMissing } from './problems.mjs';

const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

/** A JWT with claims such as `play`, `publish` and `sub`. Its signature is not checked. */
export function sign(claims, seconds = 3600) {
  const exp = Math.ceil(Date.now() / 1000) + seconds;
  return `${encode({ alg: 'HS256' })}.${encode({ ...claims, exp })}.signature`;
}

export class Access {
  #needsTokens;
  /** The grant of each pass, by the pass's number. */
  #passes = [];

  constructor(needsTokens) {
    this.#needsTokens = needsTokens;
  }

  /** What `token` grants for `play` or `publish`. Throws the refusal. */
  authorize(token, action, stream) {
    if (!this.#needsTokens) return { subject: null, expiresAt: Infinity };
    if (!token) throw tokenMissing();
    const claims = JSON.parse(Buffer.from(token.split('.')[1], 'base64url'));
    const grant = { subject: claims.sub ?? null, expiresAt: claims.exp * 1000 };
    if (grant.expiresAt <= Date.now()) throw tokenExpired();
    if (!claims[action]?.includes(stream)) throw notAllowed(`the token may not ${action} ${stream}`);
    return grant;
  }

  /** The grant that follows an open session's `grant`. */
  renew(grant, token, action, stream) {
    const fresh = this.authorize(token, action, stream);
    if (fresh.subject !== grant.subject) throw notAllowed('the token is for another subject');
    return fresh;
  }

  /** The folder, relative to the stream's, below which the holder of `token` finds playlists and media. */
  folderFor(token, stream) {
    if (!this.#needsTokens) return '-/';
    this.#passes.push(this.authorize(token, 'play', stream));
    return `-/~${this.#passes.length - 1}/`;
  }

  checkPass(pass) {
    if (!this.#needsTokens) return;
    const grant = this.#passes[pass];
    if (!grant) throw passExpired();
    if (grant.expiresAt <= Date.now()) throw tokenExpired();
  }
}
