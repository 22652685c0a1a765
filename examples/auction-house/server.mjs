// An auction house's own site: it registers bidders, signs their tokens, and takes the sale's webhooks.
//
// It knows bidders by a cookie and keeps them in memory. A real site uses its accounts and its database.
import { createHmac, randomUUID, sign, timingSafeEqual } from 'node:crypto';
import http from 'node:http';

const { PORT = '9000', NODE_URL = 'http://127.0.0.1:8080', STREAM = 'spring' } = process.env;
const { SIGNING_KEY, WEBHOOK_SECRET } = process.env;
if (!SIGNING_KEY || !WEBHOOK_SECRET) {
  console.error('Set SIGNING_KEY to the key from `headwater token new-key`, and set WEBHOOK_SECRET.');
  process.exit(2);
}
const FIRST_PADDLE = 500;
/** In minor units. */
const BID_LIMIT = 500_000;
const TOKEN_SECONDS = 12 * 3600;
const EVENT_AGE_MAX_SECONDS = 300;
const BODY_BYTES_MAX = 1 << 20;

/** By the cookie's value, which only the bidder's browser has. */
const bidders = new Map();
/** The log's newest `lot.closed` or `lot.reopened` entry for each lot. */
const results = new Map();

const escaped = (text) => text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

function tokenFor({ customer, paddle, name }) {
  const now = Math.floor(Date.now() / 1000);
  const rights = { play: [STREAM], room: ['bid'], bid_limit: BID_LIMIT };
  const claims = { sub: customer, paddle, name, ...rights, iat: now, exp: now + TOKEN_SECONDS };
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString('base64url');
  const signed = `${encode({ alg: 'EdDSA', typ: 'JWT' })}.${encode(claims)}`;
  return `${signed}.${sign(null, Buffer.from(signed), SIGNING_KEY).toString('base64url')}`;
}

function register(form) {
  const name = form.get('name')?.trim();
  if (!name || name.length > 60) return { status: 400, body: 'Enter a name of up to 60 characters.' };
  const session = randomUUID();
  bidders.set(session, { customer: randomUUID(), paddle: String(FIRST_PADDLE + bidders.size), name });
  return { status: 303, headers: { location: '/', 'set-cookie': `session=${session}; HttpOnly; SameSite=Lax` } };
}

function accountOf(bidder) {
  const won = [...results.values()].filter(({ outcome, leader }) => outcome === 'sold' && leader === bidder.paddle);
  const rows = won.map(({ lot, title }) => `<li>You have won lot ${escaped(lot)}: ${escaped(title)}</li>`);
  return `<p>${escaped(bidder.name)}, your paddle is ${bidder.paddle}.</p>
<p><a href="${NODE_URL}/rooms/${STREAM}/-/sale?token=${tokenFor(bidder)}">Bid live</a></p><ul>${rows.join('')}</ul>`;
}

function page(cookies = '') {
  const bidder = bidders.get(/\bsession=([\da-f-]+)/.exec(cookies)?.[1]);
  const form = '<form method="post"><label>Name <input name="name" required></label> <button>Register</button></form>';
  const body = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>Our next sale</title>
<main><h1>Our next sale</h1>${bidder ? accountOf(bidder) : form}</main></html>`;
  return { status: 200, headers: { 'content-type': 'text/html', 'cache-control': 'no-store' }, body };
}

function isSigned(header, body) {
  const [, time, hex] = /^t=(\d+),v1=([\da-f]{64})$/.exec(header ?? '') ?? [];
  if (!hex || Math.abs(Date.now() / 1000 - Number(time)) > EVENT_AGE_MAX_SECONDS) return false;
  const expected = createHmac('sha256', WEBHOOK_SECRET).update(`${time}.`).update(body).digest();
  return timingSafeEqual(Buffer.from(hex, 'hex'), expected);
}

function takeEvent({ event, stream, lot, bidder: outbid }) {
  if (stream !== STREAM) return;
  if (event === 'lot.closed' || event === 'lot.reopened') {
    // An event can arrive twice, and must not replace a later one.
    const key = `${lot.sale} ${lot.lot}`;
    if (lot.seq > (results.get(key)?.seq ?? 0)) results.set(key, lot);
  } else if (event === 'bidder.outbid') {
    const bidder = [...bidders.values()].find(({ paddle }) => paddle === outbid.paddle);
    // A real site sends an email or a text message here.
    if (bidder) console.log(`To ${bidder.name}: you are outbid on lot ${outbid.lot}.`);
  }
}

async function answer(request) {
  const route = `${request.method} ${request.url.split('?')[0]}`;
  if (route === 'GET /') return page(request.headers.cookie);
  if (route !== 'POST /' && route !== 'POST /webhook') return { status: 404 };
  if (!(Number(request.headers['content-length']) <= BODY_BYTES_MAX)) return { status: 413 };
  const body = Buffer.concat(await request.toArray());
  if (route === 'POST /') return register(new URLSearchParams(body.toString()));
  // After a 401, unlike a 400, the node sends a result again: a wrong secret loses none.
  if (!isSigned(request.headers['headwater-signature'], body)) return { status: 401, body: 'wrong signature' };
  takeEvent(JSON.parse(body.toString()));
  return { status: 204 };
}

const server = http.createServer(async (request, response) => {
  try {
    const { status, headers, body } = await answer(request);
    response.writeHead(status, headers).end(body);
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
server.listen(Number(PORT), '127.0.0.1', () => console.log(`Open http://127.0.0.1:${PORT}/`));
