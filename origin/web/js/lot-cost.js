// What a buyer pays for a lot, in minor units. The arithmetic is exact, and gives what the node gives at the hammer.

/** @import { Lot, Sale } from '../sdk/types.js' */

/** @typedef {{hammer: number, premium: number, fee: number, tax: number, total: number}} Cost */
/** @typedef {Pick<Sale, 'premium' | 'premium_tax' | 'online_fee'>} Rates */

/** A rate counts thousandths of a per cent, as on the node. */
const RATE_OF_A_PERCENT = 1000;
const RATE_OF_THE_WHOLE = BigInt(100 * RATE_OF_A_PERCENT);

/** @param {number | null | undefined} percent */
const rateOf = (percent) => BigInt(Math.round((percent ?? 0) * RATE_OF_A_PERCENT));

/**
 * Rounds half up.
 * @param {bigint} product of an amount and a rate
 */
const rounded = (product) => Number((product + RATE_OF_THE_WHOLE / 2n) / RATE_OF_THE_WHOLE);

/**
 * @param {number} amount
 * @param {number | null | undefined} percent
 */
const shareOf = (amount, percent) => rounded(BigInt(amount) * rateOf(percent));

/**
 * How often a buyer pays the price. A quantity without a unit only describes.
 * @param {Pick<Lot, 'quantity' | 'unit'>} lot
 */
export const unitsOf = ({ quantity, unit }) => (unit ? (quantity ?? 1) : 1);

/**
 * The buyer's premium on a hammer price.
 * @param {number} hammer
 * @param {Rates} rates
 */
export function premiumOn(hammer, { premium }) {
  let sum = 0n;
  for (const [index, { from, percent }] of premium.entries()) {
    const top = Math.min(hammer, premium[index + 1]?.from ?? Infinity);
    const part = Math.max(top - from, 0);
    sum += BigInt(part) * rateOf(percent);
  }
  return rounded(sum);
}

/**
 * What a lot would cost at a price.
 * @param {number} price for one unit, if the lot has a `unit`
 * @param {Pick<Lot, 'quantity' | 'unit'>} lot
 * @param {Rates} rates
 * @param {boolean} isInternet whether the bid is the buyer's own online bid or maximum, which alone pay the fee
 * @returns {Cost}
 */
export function costAt(price, lot, rates, isInternet) {
  const hammer = price * unitsOf(lot);
  const premium = premiumOn(hammer, rates);
  const fee = isInternet ? shareOf(hammer, rates.online_fee) : 0;
  const tax = shareOf(premium + fee, rates.premium_tax);
  return { hammer, premium, fee, tax, total: hammer + premium + fee + tax };
}

/**
 * What a sold lot costs, at the rates of its hammer. An older node names only the price and the premium.
 * @param {Pick<Lot, 'price' | 'premium' | 'hammer' | 'fee' | 'tax' | 'total'>} lot
 * @returns {Cost}
 */
export function costOfSold(lot) {
  const hammer = lot.hammer ?? lot.price;
  const premium = lot.premium ?? 0;
  return { hammer, premium, fee: lot.fee ?? 0, tax: lot.tax ?? 0, total: lot.total ?? hammer + premium };
}

/**
 * @param {Cost[]} costs
 * @returns {Cost}
 */
export function sumOf(costs) {
  /** @param {keyof Cost} part */
  const sum = (part) => costs.reduce((before, cost) => before + cost[part], 0);
  return { hammer: sum('hammer'), premium: sum('premium'), fee: sum('fee'), tax: sum('tax'), total: sum('total') };
}
