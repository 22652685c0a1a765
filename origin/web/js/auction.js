// The auction page: the current lot with its price, countdown and bids.
import { showChat } from './chat.js';
import { isAccepted, joinRoom, money, nameOf, on } from './room-page.js';
import { element, find, setText, showNote, showPill, timerText } from './ui.js';

/** @import { RoomMessage } from '../sdk/types.js' */

const BIDS_SHOWN = 3;
const EARLIER_BIDS_KEPT = 200;
/** The last stretch of a lot, which the bar counts down. */
const CLOSING_MS = 10_000;
/** A click this soon after the amount has changed was meant for the old amount. */
const CLICK_GUARD_MS = 300;
const WORDING = { 'too-low': 'Another bid came first.', closed: 'Too late: the lot is closed.' };

const room = joinRoom('auction');
showChat(room);
const button = find('#bid', HTMLButtonElement);
const note = find('#bid-note');
const chooser = find('#lots', HTMLSelectElement);
/** @type {Map<string, RoomMessage>} */
const lots = new Map();
/** @type {RoomMessage[]} */
let bids = [];
/** The button's bid, and the one before it. */
let offer = { lot: '', amount: 0, since: 0, before: { lot: '', amount: 0 } };
let isSending = false;
/**
 * The current lot of a sale that a clerk runs.
 * @type {string | null}
 */
let onRostrum = null;

/** The chosen lot while it is open; else the open one that closes first, the clerk's, the last sold, or the next. */
function currentLot() {
  /** @param {string} state */
  const all = (state) => [...lots.values()].filter((lot) => lot.state === state);
  const chosen = lots.get(chooser.value);
  if (chosen?.state === 'open') return chosen;
  const [open] = all('open').sort((a, b) => (a.closes_at ?? Infinity) - (b.closes_at ?? Infinity) || 0);
  const called = onRostrum === null ? undefined : lots.get(onRostrum);
  const [closed] = all('closed').sort((a, b) => b.closes_at - a.closes_at);
  const [next] = all('waiting').sort((a, b) => a.opens_at - b.opens_at);
  const isLastSoldStale = !closed || room.time - closed.closes_at > CLOSING_MS;
  return open ?? called ?? (next && isLastSoldStale ? next : closed);
}

/** @param {RoomMessage} lot */
function standing({ state, outcome, leader, lot }) {
  if (outcome === 'withdrawn') return 'Withdrawn';
  const isMine = leader !== null && leader === room.client.subject;
  if (leader === null) return state === 'closed' ? 'Not sold' : 'No bids yet';
  if (state === 'closed') return `Sold to ${isMine ? 'you' : nameOf(leader)}`;
  if (isMine) return 'You lead';
  const wasOutbid = bids.some((bid) => bid.lot === lot && bid.subject === room.client.subject);
  return wasOutbid ? `Outbid by ${nameOf(leader)}` : `${nameOf(leader)} leads`;
}

/** @param {RoomMessage} current */
function showChooser(current) {
  const open = [...lots.values()].filter(({ state }) => state === 'open');
  const wanted = open.map(({ lot }) => lot);
  const listed = [...chooser.options].map(({ value }) => value);
  // Replaced only when needed: the menu may be open.
  if (wanted.join() !== listed.join()) {
    chooser.replaceChildren(
      ...open.map(({ lot, title }) => element('option', { value: lot }, `Lot ${lot}${title ? `: ${title}` : ''}`)),
    );
  }
  chooser.value = current.lot;
  chooser.hidden = open.length < 2;
}

function showLot() {
  const lot = currentLot();
  find('#no-lot').hidden = Boolean(lot);
  find('#lot').hidden = !lot;
  if (!lot) return;
  if (lot.lot !== offer.lot) showNote(note, '');
  showChooser(lot);
  if (lot.lot !== offer.lot || lot.minimum !== offer.amount) {
    offer = {
      lot: lot.lot,
      amount: lot.minimum,
      since: performance.now(),
      before: { lot: offer.lot, amount: offer.amount },
    };
  }
  const isMine = lot.leader !== null && lot.leader === room.client.subject;
  const mayBid = room.client.rights.includes('bid');
  find('#lot').dataset.standing = isMine ? 'mine' : '';
  setText('#lot-name', `Lot ${lot.lot}`);
  setText('#title', lot.title ?? `Lot ${lot.lot}`);
  setText('#price', money(lot.price, lot.currency));
  setText('#standing', standing(lot));
  const labels = {
    waiting: 'Not open yet',
    closed: 'Closed',
    open: isMine ? 'Yours is the highest bid' : `Bid ${money(lot.minimum, lot.currency)}`,
  };
  setText('#bid', mayBid ? labels[/** @type {keyof typeof labels} */ (lot.state)] : 'Bidding needs a token');
  // Not `disabled`, which would take the keyboard's focus away.
  button.ariaDisabled = String(!mayBid || lot.state !== 'open' || isMine || isSending);
  const shown = bids
    .filter((bid) => bid.lot === lot.lot)
    .slice(-BIDS_SHOWN)
    .reverse();
  find('#bids').replaceChildren(
    ...shown.map(({ subject, amount }) =>
      element('li', {}, element('bdi', {}, nameOf(subject)), element('span', {}, money(amount, lot.currency))),
    ),
  );
  showCountdown();
}

/**
 * When a lot opens or closes next; null if no time is set.
 * @param {RoomMessage} lot
 * @returns {number | null}
 */
function nextChangeOf(lot) {
  if (lot.state === 'open') return lot.closes_at ?? null;
  if (lot.state === 'waiting') return lot.opens_at ?? null;
  return null;
}

function showCountdown() {
  const lot = currentLot();
  if (!lot) return;
  if (lot.lot !== offer.lot) {
    showLot();
    return;
  }
  const end = nextChangeOf(lot);
  const leftMs = end === null ? Infinity : Math.max(end - room.time, 0);
  const left = timerText(Math.ceil(leftMs / 1000));
  const isClosing = lot.state === 'open' && leftMs < CLOSING_MS;
  const pill = find('#countdown');
  if (lot.state === 'open' && lot.warning) {
    showPill(pill, 'Fair warning', 'bad');
  } else if (lot.state === 'open') {
    showPill(pill, end === null ? 'Open' : `Closes in ${left}`, isClosing ? 'bad' : 'good');
  } else if (lot.state === 'waiting') {
    showPill(pill, end === null ? 'Not open yet' : `Opens in ${left}`);
  } else {
    showPill(pill, 'Closed');
  }
  find('#closing').style.width = isClosing ? `${(100 * leftMs) / CLOSING_MS}%` : '0';
}

on(room, 'lot', (lot) => {
  lots.set(lot.lot, lot);
  showLot();
});
on(room, 'bid', (bid) => {
  bids = [...bids.slice(-EARLIER_BIDS_KEPT), bid];
});
on(room, 'retraction', (retraction) => {
  bids = bids.filter(({ seq }) => !retraction.bids.includes(seq));
  showLot();
});
on(room, 'sale', ({ current, sale, first_seq: firstSeq }) => {
  for (const [name, lot] of lots) if (lot.sale < sale) lots.delete(name);
  bids = bids.filter(({ seq }) => seq > firstSeq);
  onRostrum = current;
  showLot();
});
on(room, 'reset', () => {
  bids = [];
  // A sale sends only its open lots again.
  lots.clear();
});
on(room, 'state', showLot);
on(room, 'synced', showLot);
chooser.addEventListener('change', showLot);
setInterval(showCountdown, 100);

button.addEventListener('click', async () => {
  if (button.ariaDisabled === 'true') return;
  const hasJustChanged = performance.now() - offer.since < CLICK_GUARD_MS;
  const { lot, amount } = hasJustChanged && offer.before.lot ? offer.before : offer;
  isSending = true;
  showLot();
  await isAccepted(room.bid(lot, amount), note, WORDING);
  isSending = false;
  showLot();
});
