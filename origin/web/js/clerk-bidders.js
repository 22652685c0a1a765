// The table of a sale's bidders, and the dialog in which a clerk enters a name or a limit.
import { pause } from '../sdk/waiting.js';
import { fieldAmount, formatAmount, requireAmount } from './amounts.js';
import { FormDialog } from './form-dialog.js';
import { bidderText, isSamePaddle } from './lot-text.js';
import { mark } from './lot-view.js';
import { PagedList } from './paged-list.js';
import { onClickOf } from './patch.js';
import { sentenceOf } from './room-requests.js';
import { amountCell, cell, figureCell } from './table.js';
import { element, find, setText, showNote } from './ui.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { SaleState } from './sale-state.js' */
/** @import { Bidder } from './types.js' */

const PAGE_SIZE = 50;
/** The list is polled, since no message announces a new bidder. */
const REFRESH_MS = 3000;
const BY_NUMBER = new Intl.Collator(undefined, { numeric: true });

/**
 * @param {Bidder} bidder
 * @param {Sale} terms
 */
function bidderRow({ paddle, name, subject, bid_limit: limit, committed, won, token }, terms) {
  const edit = element('button', { type: 'button', class: 'link', 'data-paddle': paddle }, name ?? 'Add a name');
  const isOverLimit = limit !== null && committed > limit;
  return element(
    'tr',
    { 'data-id': paddle },
    element('th', { scope: 'row' }, paddle),
    cell(edit),
    limit === null ? figureCell('None') : amountCell(limit, terms),
    amountCell(committed, terms),
    figureCell(String(won)),
    cell(token ? (subject ?? 'Yes') : 'No'),
    cell(isOverLimit ? mark('Over the limit', 'bad') : ''),
  );
}

/**
 * Opens the dialog for a bidder, or for a new one.
 * @param {FormDialog} dialog
 * @param {Bidder | undefined} bidder
 * @param {Sale} terms
 * @param {(paddle: string, particulars: Bidder['entered']) => Promise<void>} save
 */
function openDialog(dialog, bidder, terms, save) {
  const { paddle = '', entered, token } = bidder ?? {};
  setText('#bidder-title', bidder ? bidderText(paddle) : 'A new bidder');
  dialog.field('paddle').closest('label')?.toggleAttribute('hidden', Boolean(bidder));
  dialog.field('name').placeholder = token?.name ?? '';
  const tokensLimit = token?.bid_limit ?? null;
  dialog.field('bid_limit').placeholder = tokensLimit === null ? 'None' : formatAmount(tokensLimit, terms);
  const values = { paddle, name: entered?.name ?? '', bid_limit: fieldAmount(entered?.bid_limit ?? null, terms) };
  dialog.open(values, bidder ? 'name' : 'paddle', () => {
    const limit = dialog.value('bid_limit');
    const particulars = { name: dialog.value('name') || null, bid_limit: limit ? requireAmount(limit, terms) : null };
    return save(dialog.value('paddle'), particulars);
  });
}

/**
 * Returns a function to call when the tab may have come into view.
 * @param {ClerkApi} api
 * @param {SaleState} sale
 */
export function showBidders(api, sale) {
  const panel = find('#bidders');
  const dialog = new FormDialog('#bidder-dialog');
  /** @type {Bidder[] | null} */
  let bidders = null;
  let requests = 0;
  const list = new PagedList(panel, {
    pageSize: PAGE_SIZE,
    noun: 'bidder',
    items: () => (sale.terms && bidders ? bidders : []),
    numberOf: ({ paddle }) => paddle,
    textOf: ({ name, subject }) => `${name ?? ''} ${subject ?? ''}`,
    row: (bidder) => bidderRow(bidder, /** @type {Sale} */ (sale.terms)),
    whenEmpty() {
      if (!sale.terms) return 'Save the terms of the sale first, under “Catalogue”.';
      return bidders ? 'No bidders yet.' : 'Loading…';
    },
  });

  const load = async () => {
    if (panel.hidden || !sale.terms) return;
    requests += 1;
    const request = requests;
    try {
      /** @type {{bidders: Bidder[]}} */
      const answer = await api.get('bidders');
      if (request === requests) bidders = answer.bidders.sort((a, b) => BY_NUMBER.compare(a.paddle, b.paddle));
      showNote(find('#bidders-note'), '');
    } catch (error) {
      showNote(find('#bidders-note'), sentenceOf(error));
    }
    list.show();
  };

  /** @param {Bidder} [bidder] */
  const edit = (bidder) => {
    if (!sale.terms) return;
    openDialog(dialog, bidder, sale.terms, async (paddle, particulars) => {
      const taken = bidder ? undefined : bidders?.find((known) => isSamePaddle(known.paddle, paddle));
      if (taken) throw new Error(`${bidderText(taken.paddle)} is in the list already: change it there.`);
      await api.change('PUT', `bidders/${encodeURIComponent(paddle)}`, particulars);
      await load();
    });
  };
  onClickOf(panel, 'paddle', (paddle) => edit(bidders?.find((known) => known.paddle === paddle)));
  find('#add-bidder').addEventListener('click', () => edit());
  sale.watch(() => {
    find('#add-bidder', HTMLButtonElement).disabled = !sale.terms;
    list.show();
  });

  const keepLoading = async () => {
    await load();
    await pause(REFRESH_MS);
    keepLoading();
  };
  keepLoading();
  return load;
}
