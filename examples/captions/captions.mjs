#!/usr/bin/env node
// Posts each line of standard input as a caption. HEADWATER_TOKEN is a token that may publish the stream.
//
//   my-recognizer | node captions.mjs http://127.0.0.1:8080/match/main en
import { createInterface } from 'node:readline';
import { stripVTControlCharacters } from 'node:util';

const ANSWER_MS = 3000;

const [address, language] = process.argv.slice(2);
if (!URL.canParse(address) || !language) {
  console.error('usage: captions.mjs http://HOST/STREAM LANGUAGE');
  process.exit(2);
}
const { origin, pathname } = new URL(address);
const token = process.env.HEADWATER_TOKEN;

/** @param {string} text */
async function post(text) {
  const response = await fetch(`${origin}/api/v1/streams${pathname}/-/captions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) },
    body: JSON.stringify({ language, text }),
    signal: AbortSignal.timeout(ANSWER_MS),
  });
  const { detail } = await response.json();
  if (!response.ok) throw new Error(detail);
}

for await (const line of createInterface({ input: process.stdin, crlfDelay: Infinity })) {
  const text = stripVTControlCharacters(line).trim();
  if (!text) continue;
  // Speech goes on, so a line that fails is not sent again.
  await post(text).catch((error) => {
    console.error(`not shown: “${text}”: ${error.cause?.message ?? error.message}`);
    process.exitCode = 1;
  });
}
