// How the pages of a sale word a lot: its estimate, its bidder and its state.
import { formatAmount } from './amounts.js';
import { UNNAMED } from './lot-buyer.js';
import { withUnit } from './lot-units.js';
import { nameOf } from './room-page.js';
import { timerText } from './ui.js';

/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Tone } from './ui.js' */

export const SOURCES = { online: 'Internet', floor: 'Floor', phone: 'Telephone', max: 'Maximum' };
/** Beside a price, “Maximum” would read as that bidder’s limit. */
const LEADING_SOURCES = { ...SOURCES, max: 'Automatic' };
export const OUTCOMES = { sold: 'Sold', unsold: 'Not sold', withdrawn: 'Withdrawn' };
/** The last stretch of a timed lot. */
const CLOSING_MS = 30_000;
const DAY_S = 86_400;

const DATE = new Intl.DateTimeFormat(undefined, { day: 'numeric', month: 'short', hour: 'numeric', minute: '2-digit' });

/** @param {number} time */
export const dateText = (time) => DATE.format(time);

/**
 * `1 lot`, `2 lots`.
 * @param {number} count
 * @param {string} noun
 */
export const counted = (count, noun) => `${count.toLocaleString()} ${noun}${count === 1 ? '' : 's'}`;

/** @param {unknown[]} parts those that are empty are left out */
export const joined = (...parts) => parts.filter(Boolean).join(' · ');

/**
 * `Paddle 12`, or a guest's name; empty for an unnamed bidder.
 * @param {string | null} subject
 */
export function bidderText(subject) {
  if (subject === null || subject === UNNAMED) return '';
  return /^[A-Z]?\d/.test(subject) ? `Paddle ${subject}` : nameOf(subject);
}

/**
 * Whether a typed paddle stands for a bidder's: 12 does for 012.
 * @param {string | null} paddle
 * @param {string} typed
 */
export function isSamePaddle(paddle, typed) {
  const plain = (/** @type {string} */ text) => text.replace(/^0+(?=\d+$)/, '');
  return paddle !== null && plain(paddle) === plain(typed);
}

/**
 * `Internet · Paddle 12`.
 * @param {Lot} lot
 */
export const leaderText = ({ source, leader }) => joined(source && LEADING_SOURCES[source], bidderText(leader));

/**
 * `€200–€300`; empty without an estimate.
 * @param {Pick<Lot, 'estimate_low' | 'estimate_high'>} lot
 * @param {Sale} terms
 */
export function rangeText({ estimate_low: low, estimate_high: high }, terms) {
  const amounts = [...new Set([low, high])].filter((amount) => typeof amount === 'number');
  return amounts.map((amount) => formatAmount(amount, terms)).join('–');
}

/**
 * @param {Lot} lot
 * @param {Sale} terms
 */
export function estimateText(lot, terms) {
  const range = rangeText(lot, terms);
  return range && `Estimate ${withUnit(range, lot)}`;
}

/**
 * The leading bid; before the first one the amount that is asked, which the clerk may have changed from the start.
 * @param {Lot} lot
 */
export const publicPrice = ({ leader, minimum, price }) => (leader === null ? minimum : price);

/**
 * `Steps of €25`; empty unless the clerk has set a step.
 * @param {Lot} lot
 * @param {Sale} terms
 */
export const stepText = ({ step, state }, terms) =>
  step && state !== 'closed' ? `Steps of ${formatAmount(step, terms)}` : '';

/**
 * When a timed lot opens or closes next; empty for others.
 * @param {Lot} lot
 */
export function scheduleText({ state, countdown, opens_at: opensAt, closes_at: closesAt }) {
  if (state === 'open' && countdown) return 'Counting down';
  if (state === 'waiting' && opensAt) return `Opens ${dateText(opensAt)}`;
  return state !== 'closed' && closesAt ? `Closes ${dateText(closesAt)}` : '';
}

/**
 * `0:07`, `1:02:03` or `3 days`.
 * @param {number} leftMs
 */
function countdownText(leftMs) {
  const seconds = Math.ceil(Math.max(leftMs, 0) / 1000);
  if (seconds >= 2 * DAY_S) return `${Math.floor(seconds / DAY_S)} days`;
  return timerText(seconds);
}

/**
 * The text and the tone of a lot's pill.
 * @param {Lot} lot
 * @param {number} now by the room's clock
 * @param {boolean} isPaused
 * @returns {[string, Tone]}
 */
export function statePill(lot, now, isPaused) {
  const { state, outcome, warning, countdown, opens_at: opensAt, closes_at: closesAt } = lot;
  if (state === 'closed') return [OUTCOMES[outcome ?? 'unsold'], ''];
  if (state === 'waiting') {
    return [opensAt && !isPaused ? `Opens in ${countdownText(opensAt - now)}` : 'Not open yet', ''];
  }
  if (isPaused) return ['Paused', 'warn'];
  if (warning && !countdown) return ['Fair warning', 'warn'];
  if (!closesAt) return ['Open', 'good'];
  const isClosing = warning || closesAt - now < CLOSING_MS;
  return [`Closes in ${countdownText(closesAt - now)}`, isClosing ? 'warn' : 'good'];
}
