// The dialog that adds, corrects or withdraws a lot.
import { fieldAmount, requireAmount } from './amounts.js';
import { lotPath } from './clerk-api.js';
import { maximumRows } from './clerk-lists.js';
import { FormDialog } from './form-dialog.js';
import { UNNAMED } from './lot-buyer.js';
import { onClickOf, patch } from './patch.js';
import { find, setText } from './ui.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { Book } from './clerk-book.js' */
/** @import { Paddles } from './clerk-paddles.js' */
/** @import { ClerkLot } from './types.js' */

const TEXTS = /** @type {const} */ (['lot', 'title', 'description', 'condition', 'unit', 'extend_group']);
const AMOUNTS = /** @type {const} */ (['start', 'reserve', 'estimate_low', 'estimate_high']);
const TIMES = /** @type {const} */ (['opens_at', 'closes_at']);

/**
 * The value of a `datetime-local` field.
 * @param {number} time
 */
function localTime(time) {
  const offsetMs = new Date(time).getTimezoneOffset() * 60_000;
  return new Date(time - offsetMs).toISOString().slice(0, 19);
}

/**
 * @param {Partial<ClerkLot>} lot
 * @param {Sale} terms
 * @returns {Record<string, string>}
 */
function fieldsOf(lot, terms) {
  return Object.fromEntries([
    ...TEXTS.map((name) => [name, lot[name] ?? '']),
    ...AMOUNTS.map((name) => [name, fieldAmount(lot[name] ?? null, terms)]),
    ...TIMES.map((name) => [name, lot[name] ? localTime(lot[name]) : '']),
    ['images', (lot.images ?? [lot.image ?? '']).join('\n')],
    ['quantity', String(lot.quantity ?? '')],
    ['buyer', lot.outcome === 'sold' && lot.leader !== UNNAMED ? lot.leader : ''],
  ]);
}

/**
 * @param {string} name
 * @param {string} text
 * @param {Sale} terms
 */
function memberOf(name, text, terms) {
  if (text === '') return null;
  if (name === 'images') return text.split(/\s*\n\s*/);
  if (name === 'quantity') return Number(text);
  if (AMOUNTS.some((field) => field === name)) return requireAmount(text, terms);
  return TIMES.some((field) => field === name) ? new Date(text).getTime() : text;
}

/**
 * Returns a function that opens the dialog for a lot, or for a new one, with the focus on a field.
 * @param {ClerkApi} api
 * @param {Book} book
 * @param {Paddles} paddles
 */
export function startEditor(api, book, paddles) {
  const { sale } = book;
  const dialog = new FormDialog('#lot-dialog');
  const withdraw = find('#withdraw');
  /** @type {string | null} */
  let edited = null;
  let isWithdrawalAsked = false;

  const showBook = () => {
    const lot = sale.lot(edited);
    if (dialog.isOpen && sale.terms) patch(find('#edit-book'), maximumRows(lot && book.secretsOf(lot), sale.terms));
  };
  /**
   * @param {string} name
   * @param {boolean} isShown
   */
  const showField = (name, isShown) => {
    dialog.field(name).disabled = !isShown;
    dialog.field(name).closest('label')?.toggleAttribute('hidden', !isShown);
  };
  /**
   * @param {string} name
   * @param {string[]} below
   */
  const remove = async (name, ...below) => {
    await api.change('DELETE', lotPath(name, ...below));
    await sale.refresh(name);
  };

  sale.watch(showBook);
  onClickOf(find('#edit-book'), 'remove', (seq, { dataset }) => {
    dialog.attempt(() => remove(dataset.of ?? '', 'bids', seq), { closes: false });
  });
  withdraw.addEventListener('click', ({ detail: clicks }) => {
    // A double click is no confirmation.
    if (isWithdrawalAsked && clicks < 2) dialog.attempt(() => remove(edited ?? ''));
    isWithdrawalAsked = true;
    setText('#withdraw', 'Yes, withdraw it');
  });

  return (/** @type {string | null} */ name, /** @type {string} */ focused) => {
    const lot = sale.lot(name);
    const { terms } = sale;
    if (!terms || (name !== null && !lot)) return;
    edited = name;
    isWithdrawalAsked = false;
    setText('#edit-title', lot ? `Lot ${lot.lot}` : 'A new lot');
    setText('#withdraw', 'Withdraw');
    withdraw.hidden = !lot || lot.state === 'closed';
    showField('lot', !lot);
    showField('buyer', lot?.outcome === 'sold');

    const secrets = lot && book.secretsOf(lot);
    const values = fieldsOf(lot ? { ...secrets, ...lot, reserve: secrets?.reserve } : {}, terms);
    // A start that follows from the terms is not the lot's own.
    dialog.field('start').placeholder = secrets?.is_start_derived ? values.start : '';
    if (secrets?.is_start_derived) values.start = '';
    /** @type {Map<string, string>} as the fields hold them */
    const before = new Map();
    dialog.open(values, focused, async () => {
      // Only what was changed is sent: another clerk may have changed the rest.
      const changed = Object.keys(values).filter((field) => dialog.value(field) !== before.get(field));
      const members = Object.fromEntries(changed.map((field) => [field, memberOf(field, dialog.value(field), terms)]));
      if (members.buyer) await paddles.confirm(dialog.value('buyer'), 'Not saved');
      if (name === null) {
        await api.change('POST', 'lots', [members]).catch((error) => {
          throw new Error(error.members?.errors?.[0]?.detail ?? error.members?.detail ?? error.message);
        });
      } else if (changed.length > 0) {
        await api.change('PATCH', lotPath(name), members);
        await sale.refresh(name);
      }
    });
    for (const field of Object.keys(values)) before.set(field, dialog.value(field));
    showBook();
  };
}
