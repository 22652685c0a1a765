// Signs tokens for nodes that are started with `KEYS`.
import { createHmac } from 'node:crypto';

const SECRET = 'a-secret-that-only-this-test-uses-0123456789';
/** Long enough for a shared pass. */
const WEEK_S = 7 * 24 * 3600;

export const KEYS = { HEADWATER_AUTH__KEYS: `[{id="k",secret="${SECRET}"}]` };

export function sign(claims, seconds = WEEK_S) {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const exp = Math.ceil(Date.now() / 1000) + seconds;
  const signed = `${encode({ alg: 'HS256', typ: 'JWT', kid: 'k' })}.${encode({ ...claims, exp })}`;
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
}
