// Signs a token to play the stream, with the id and the secret of one of the node's `[auth] keys`.
import { createHmac } from 'node:crypto';
import { STREAM } from '../stream';

const LIFETIME_S = 600;

function encode(value: object) {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}

export function POST() {
  const { TOKEN_KEY_ID, TOKEN_SECRET } = process.env;
  if (!TOKEN_KEY_ID || !TOKEN_SECRET) return new Response('set TOKEN_KEY_ID and TOKEN_SECRET', { status: 500 });

  // This gives everybody a token. A real site checks its own session here, and names its customer as the subject.
  const claims = { sub: 'guest', play: [STREAM], exp: Math.floor(Date.now() / 1000) + LIFETIME_S };
  const header = { alg: 'HS256', typ: 'JWT', kid: TOKEN_KEY_ID };
  const signed = `${encode(header)}.${encode(claims)}`;
  const signature = createHmac('sha256', TOKEN_SECRET).update(signed).digest('base64url');
  return new Response(`${signed}.${signature}`);
}
