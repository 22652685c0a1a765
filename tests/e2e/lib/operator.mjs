// Calls the API as a backend on another machine does: a forwarded request has no rights without its token.
import assert from 'node:assert/strict';

/** `request` is such as `GET settings/pull`. */
export async function call(node, token, request, body, headers = {}) {
  const [method, path] = request.split(' ');
  const remote = token && { authorization: `Bearer ${token}`, 'x-forwarded-for': '203.0.113.9' };
  const response = await fetch(`${node.url}/api/v1/${path}`, {
    method,
    headers: { 'content-type': 'application/json', ...remote, ...headers },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  return { status: response.status, etag: response.headers.get('etag'), json: text && JSON.parse(text) };
}

/** The JSON of a call that must succeed. */
export async function must(node, token, request, body) {
  const { status, json } = await call(node, token, request, body);
  assert.ok(status < 300, `${request} at ${node.name}: ${JSON.stringify(json)}`);
  return json;
}
