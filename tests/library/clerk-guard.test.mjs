// Which of the clerk's keys count, by what the clerk can have known when each went down.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KeyGuard, READING_MS } from '../../origin/web/js/clerk-guard.js';

const STEP = 10;

/** A lot on a console, with a clock that only `wait` moves. Each change of the lot is an entry with the next `seq`. */
class Console {
  guard = new KeyGuard();
  now = 0;
  seq = 1;
  lot = { sale: 1, lot: '7', state: 'open', revision: 1, history: [], maximums: [] };

  /** Begins with a lot that the clerk has read. `book` has the maximums' amounts by paddle. */
  constructor(book = {}) {
    for (const [subject, amount] of Object.entries(book)) this.leaveMaximum(subject, amount);
    this.#setHistory([]);
    this.paint();
    this.wait(READING_MS);
  }

  wait(ms) {
    this.now += ms;
  }

  paint() {
    this.onScreen = this.lot;
    this.guard.show(this.lot, this.lot.maximums, this.now);
    this.guard.painted(this.now);
  }

  key() {
    return { lot: this.onScreen, pressedAt: this.now };
  }

  bid(source, subject) {
    this.seq += 1;
    this.#setHistory([{ seq: this.seq, source, subject, amount: this.lot.minimum }, ...this.lot.history]);
  }

  retract(count) {
    this.seq += 1;
    this.#setHistory(this.lot.history.slice(count));
  }

  leaveMaximum(subject, amount) {
    this.seq += 1;
    const others = this.lot.maximums.filter((maximum) => maximum.subject !== subject);
    this.lot = { ...this.lot, maximums: [{ seq: this.seq, subject, amount }, ...others] };
  }

  /** Makes the entries of `change`, of which the first is this console's. */
  act({ pressedAt }, change) {
    const before = this.lot;
    const seq = this.seq + 1;
    const wasKnown = this.guard.knows(before, pressedAt);
    change();
    this.guard.acted({ pressedAt, seq, before, wasKnown, after: this.lot });
  }

  /** A floor bid, which the house answers for `paddle` if one is given. */
  floor(key, paddle) {
    this.act(key, () => {
      this.bid('floor', 'floor');
      if (paddle) this.bid('max', paddle);
    });
  }

  takesBid(key = this.key()) {
    return this.guard.knows(this.lot, key.pressedAt);
  }

  takesHammer(key = this.key()) {
    return this.guard.hasSeen(this.lot, key);
  }

  givesToRoom() {
    return this.guard.mayReplace(this.lot, this.key());
  }

  #setHistory(history) {
    const [leading] = history;
    const price = leading?.amount ?? 100;
    const minimum = leading ? price + STEP : price;
    const bidding = { bid: leading?.seq ?? null, source: leading?.source ?? null, price, minimum };
    this.lot = { ...this.lot, ...bidding, history, revision: this.seq };
  }
}

test('floor bids against a maximum in the book all count, however quick', () => {
  for (const apartMs of [400, 100, 1]) {
    const desk = new Console({ 77: 500 });
    for (let count = 0; count < 5; count += 1) {
      assert.ok(desk.takesBid(), `bid ${count}, ${apartMs} ms apart`);
      desk.floor(desk.key(), '77');
      desk.paint();
      desk.wait(apartMs);
    }
  }
});

test('keys that come before the last answer count, up to the first surprise', () => {
  const desk = new Console({ 77: 500 });
  const keys = [0, 1, 2].map(() => {
    desk.wait(400);
    return desk.key();
  });
  desk.floor(keys[0], '77');
  assert.ok(desk.takesBid(keys[1]));
  desk.act(keys[1], () => {
    desk.bid('floor', 'floor');
    desk.bid('max', '77');
    desk.bid('online', '12');
    desk.bid('max', '77');
  });
  desk.paint();
  desk.wait(10 * READING_MS);
  assert.ok(!desk.takesBid(keys[2]), 'a key gains nothing by waiting in the queue');
  assert.ok(desk.takesBid());
});

test('what others do needs the reading time, also right after the clerk’s own bid', () => {
  const surprises = {
    'an internet bid': (desk) => desk.bid('online', '12'),
    'another clerk’s bid': (desk) => desk.bid('phone', '45'),
    'another clerk’s undo': (desk) => desk.retract(1),
    'a new maximum': (desk) => {
      desk.leaveMaximum('12', 900);
      desk.bid('max', '12');
    },
    'a second maximum, which the one in the book beats': (desk) => {
      desk.leaveMaximum('12', 200);
      desk.bid('max', '77');
    },
    'another clerk’s ask': (desk) => {
      desk.seq += 1;
      desk.lot = { ...desk.lot, minimum: 115, revision: desk.seq };
    },
  };
  for (const [name, surprise] of Object.entries(surprises)) {
    for (const isBeforeFetch of [true, false]) {
      const desk = new Console({ 77: 500 });
      desk.act(desk.key(), () => {
        desk.bid('floor', 'floor');
        desk.paint();
        if (isBeforeFetch) surprise(desk);
      });
      if (!isBeforeFetch) surprise(desk);
      assert.ok(!desk.takesBid(), `${name}, not yet shown`);
      desk.paint();
      desk.wait(READING_MS - 1);
      assert.ok(!desk.takesBid() && !desk.takesHammer(), name);
      desk.wait(1);
      assert.ok(desk.takesBid() && desk.takesHammer(), name);
    }
  }
});

test('the house’s answer is expected only as far as the book that the clerk has read goes', () => {
  const desk = new Console({ 77: 110 });
  desk.leaveMaximum('77', 500);
  desk.paint();
  desk.floor(desk.key(), '77');
  assert.ok(desk.takesBid(), 'the answer of 110 is within the earlier maximum');
  desk.wait(400);
  desk.floor(desk.key(), '77');
  desk.paint();
  assert.ok(!desk.takesBid(), 'the answer of 130 is not');
  desk.wait(READING_MS - 400);
  assert.ok(desk.takesBid(), 'by now the raised maximum has been read');
});

test('the hammer waits until the house’s answer has been read, and for the clerk’s own bid to be shown', () => {
  const desk = new Console({ 77: 110 });
  desk.floor(desk.key(), '77');
  desk.paint();
  desk.wait(READING_MS - 1);
  assert.ok(desk.takesBid() && !desk.takesHammer());
  desk.wait(1);
  assert.ok(desk.takesHammer());

  desk.floor(desk.key());
  const early = desk.key();
  desk.paint();
  assert.ok(!desk.takesHammer(early));
  assert.ok(desk.takesHammer());
});

test('the clerk’s own undo needs no reading time', () => {
  const desk = new Console({ 77: 500 });
  desk.floor(desk.key(), '77');
  desk.floor(desk.key(), '77');
  desk.act(desk.key(), () => desk.retract(2));
  assert.ok(desk.takesBid());
  desk.paint();
  assert.ok(desk.takesBid() && desk.takesHammer());
});

test('a bid just before the clerk’s ask is not the clerk’s doing', () => {
  for (const hasReachedPage of [false, true]) {
    const desk = new Console();
    const read = desk.lot;
    desk.bid('online', '12');
    const before = hasReachedPage ? desk.lot : read;
    const wasKnown = desk.guard.knows(before, desk.now);
    const seq = desk.seq + 1;
    desk.lot = { ...desk.lot, minimum: 105, revision: seq };
    desk.guard.acted({ pressedAt: desk.now, seq, before, wasKnown, after: desk.lot });
    desk.paint();
    assert.ok(!desk.takesBid() && !desk.takesHammer());
  }
});

test('another clerk’s undo is a surprise, although it brings back the clerk’s own bid', () => {
  const desk = new Console();
  desk.floor(desk.key());
  desk.bid('online', '12');
  desk.paint();
  desk.wait(READING_MS);
  desk.retract(1);
  desk.paint();
  assert.ok(!desk.takesBid() && !desk.takesHammer());
});

test('nothing is read while the page is stalled or the desk is out of view', () => {
  const desk = new Console();
  desk.bid('online', '12');
  desk.guard.show(desk.lot, [], desk.now);
  desk.wait(10 * READING_MS);
  assert.ok(!desk.takesBid());

  desk.floor(desk.key());
  desk.paint();
  desk.guard.show(undefined, [], desk.now);
  desk.wait(READING_MS);
  desk.paint();
  assert.ok(!desk.takesBid() && !desk.takesHammer());
});

test('the room gets an internet bid at the known ask at once, but not one that follows another', () => {
  const desk = new Console();
  desk.bid('online', '12');
  assert.ok(!desk.givesToRoom(), 'it is not on the screen yet');
  desk.paint();
  assert.ok(desk.givesToRoom());
  desk.wait(READING_MS);
  desk.bid('online', '34');
  desk.paint();
  assert.ok(!desk.givesToRoom());
  desk.wait(READING_MS);
  assert.ok(desk.givesToRoom());

  desk.floor(desk.key());
  desk.paint();
  desk.bid('online', '12');
  desk.bid('online', '34');
  desk.paint();
  assert.ok(!desk.givesToRoom(), 'two bids in one frame are past the ask');
});
