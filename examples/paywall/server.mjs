// A paywall for one stream, paid through a Stripe Payment Link. `docs/monetize.md` walks through it.
//
// It knows viewers by a cookie and keeps them in memory. A real site uses its accounts and its database.
import { createHmac, randomUUID, timingSafeEqual } from 'node:crypto';
import http from 'node:http';

const {
  PORT = '9000',
  STREAM_URL = 'http://127.0.0.1:8080/demo',
  PREVIEW_SECONDS = '30',
  PAYMENT_LINK,
  STRIPE_WEBHOOK_SECRET,
  PUBLISH_TOKEN,
} = process.env;
if (!PAYMENT_LINK || !STRIPE_WEBHOOK_SECRET) {
  console.error('Set PAYMENT_LINK and STRIPE_WEBHOOK_SECRET.');
  process.exit(2);
}
const stream = new URL(STREAM_URL);
const BODY_BYTES_MAX = 1 << 20;
const VIEWERS_MAX = 100_000;
/** Stripe's recommendation against replayed events. */
const EVENT_AGE_MAX_SECONDS = 300;

/**
 * When each viewer's preview ends; null until it has begun.
 * @type {Map<string, number | null>}
 */
const previews = new Map();
/** @type {Set<string>} */
const paid = new Set();

/**
 * The page, with the viewer's id as the player's token.
 * @param {string} cookies
 */
function page(cookies) {
  const known = /viewer=([\da-f-]{36})/.exec(cookies)?.[1] ?? '';
  const viewer = previews.has(known) || paid.has(known) ? known : randomUUID();
  if (previews.size >= VIEWERS_MAX) previews.delete(previews.keys().next().value ?? '');
  previews.set(viewer, previews.get(viewer) ?? null);
  const headers = {
    'content-type': 'text/html',
    'set-cookie': `viewer=${viewer}; Max-Age=31536000; HttpOnly; SameSite=Lax`,
  };
  const body = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>Tonight's show</title>
<script type="module" src="${stream.origin}/sdk/headwater.js"></script>
<main style="max-width: 56rem; margin: auto; font-family: system-ui"><h1>Tonight's show</h1>
<headwater-player src="${stream}" token="${viewer}" autoplay muted></headwater-player></main></html>`;
  return { status: 200, headers, body };
}

/**
 * Answers the node's `[auth] webhook`.
 * @param {{action: string, path: string, token: string}} question
 */
function decide({ action, path, token }) {
  if (action === 'publish') return { status: PUBLISH_TOKEN && token === PUBLISH_TOKEN ? 200 : 403 };
  if (action !== 'read' || `/${path}` !== stream.pathname) return { status: 403 };
  if (paid.has(token)) return { status: 200 };
  if (!previews.has(token)) return { status: 403 };
  const ends = previews.get(token) ?? Date.now() + Number(PREVIEW_SECONDS) * 1000;
  previews.set(token, ends);
  const offer = {
    reason: 'Your preview has ended. Get a ticket for the whole show.',
    url: `${PAYMENT_LINK}?client_reference_id=${token}`,
  };
  const left = (ends - Date.now()) / 1000;
  return left > 0
    ? { status: 200, body: JSON.stringify({ ...offer, expires_in: left }) }
    : { status: 402, body: JSON.stringify(offer) };
}

/**
 * Takes an event of Stripe's webhook.
 * @param {string} header its `Stripe-Signature`
 * @param {Buffer} body
 */
function takePayment(header, body) {
  const fields = header.split(',').map((field) => field.split('='));
  const time = fields.find(([name]) => name === 't')?.[1];
  const expected = createHmac('sha256', STRIPE_WEBHOOK_SECRET ?? '')
    .update(`${time}.`)
    .update(body)
    .digest();
  const isSigned = fields
    .filter(([name]) => name === 'v1')
    .map(([, hex = '']) => Buffer.from(hex, 'hex'))
    .some((signature) => signature.length === expected.length && timingSafeEqual(signature, expected));
  if (!isSigned || Math.abs(Date.now() / 1000 - Number(time)) > EVENT_AGE_MAX_SECONDS)
    return { status: 400, body: 'wrong signature' };
  const {
    type,
    data: { object: session },
  } = JSON.parse(body.toString());
  // A bank transfer is paid only with the second kind.
  const isCheckout = ['checkout.session.completed', 'checkout.session.async_payment_succeeded'].includes(type);
  if (isCheckout && session.payment_status !== 'unpaid' && session.client_reference_id)
    paid.add(session.client_reference_id);
  return { status: 200 };
}

/**
 * @param {http.IncomingMessage} request
 * @returns {Promise<{status: number, headers?: Record<string, string>, body?: string}>}
 */
async function answer(request) {
  const route = `${request.method} ${request.url?.split('?')[0]}`;
  if (route === 'GET /') return page(request.headers.cookie ?? '');
  if (!(Number(request.headers['content-length']) <= BODY_BYTES_MAX))
    return { status: request.method === 'POST' ? 413 : 404 };
  const body = Buffer.concat(await request.toArray());
  if (route === 'POST /auth') return decide(JSON.parse(body.toString()));
  if (route === 'POST /stripe') return takePayment(String(request.headers['stripe-signature']), body);
  return { status: 404 };
}

http
  .createServer(async (request, response) => {
    const { status, headers, body } = await answer(request).catch((error) => ({
      status: 400,
      headers: {},
      body: String(error),
    }));
    response.writeHead(status, headers).end(body);
  })
  .listen(Number(PORT), '127.0.0.1', () => console.log(`Open http://127.0.0.1:${PORT}/`));
