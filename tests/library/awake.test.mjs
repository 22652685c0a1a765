// The wake lock of the publisher and of the built-in pages.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { ScreenLock } from '../../origin/web/sdk/awake.js';

/** A page whose browser counts the locks that are held. */
function newPage() {
  const page = Object.assign(new EventTarget(), { hidden: false, refuses: false, held: new Set() });
  const request = async () => {
    if (page.refuses) throw new DOMException('saving power', 'NotAllowedError');
    const lock = new EventTarget();
    lock.release = () => {
      const wasHeld = page.held.delete(lock);
      if (wasHeld) lock.dispatchEvent(new Event('release'));
    };
    page.held.add(lock);
    return lock;
  };
  page.heldAfter = async (type, properties = {}) => {
    Object.assign(page, properties).dispatchEvent(new Event(type));
    await settle();
    return page.held.size;
  };
  globalThis.document = page;
  Object.defineProperty(globalThis, 'navigator', { value: { wakeLock: { request } }, configurable: true });
  return page;
}

test('the lock returns with a page that was hidden, until it is no longer wanted', async () => {
  const page = newPage();
  const lock = new ScreenLock();
  for (const isWanted of [true, false, true]) lock.keep(isWanted);
  assert.equal(await page.heldAfter('click'), 1);
  assert.equal(await page.heldAfter('visibilitychange', { hidden: true }), 0);
  assert.equal(await page.heldAfter('visibilitychange', { hidden: false }), 1);
  lock.keep(false);
  assert.equal(await page.heldAfter('visibilitychange'), 0);
});

test('a lock that the browser has refused or taken away is requested again at the next click', async () => {
  const page = Object.assign(newPage(), { refuses: true });
  new ScreenLock().keep(true);
  assert.equal(await page.heldAfter('click'), 0);
  assert.equal(await page.heldAfter('click', { refuses: false }), 1);
  for (const lock of page.held) lock.release();
  assert.equal(await page.heldAfter('click'), 1);
});
