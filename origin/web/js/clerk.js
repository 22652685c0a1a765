// The clerk's console.
import { keepScreenOn } from './awake.js';
import { Actions } from './clerk-actions.js';
import { announceBids } from './clerk-alert.js';
import { ClerkApi } from './clerk-api.js';
import { showBidders } from './clerk-bidders.js';
import { Book } from './clerk-book.js';
import { showCatalogue } from './clerk-catalogue.js';
import { Desk } from './clerk-desk.js';
import { startEditor } from './clerk-editor.js';
import { Import } from './clerk-import.js';
import { startKeys } from './clerk-keys.js';
import { showLists } from './clerk-lists.js';
import { startNotice } from './clerk-notice.js';
import { Paddles } from './clerk-paddles.js';
import { Prompts } from './clerk-prompts.js';
import { ActionQueue } from './clerk-queue.js';
import { showResults } from './clerk-results.js';
import { offerNextSale, showEarlierSales } from './clerk-series.js';
import { startTerms } from './clerk-terms.js';
import { onClickOf } from './patch.js';
import { joinSale } from './sale-page.js';
import { startTabs } from './tabs.js';
import { find } from './ui.js';

const { room, stream, token } = joinSale('clerk');
const api = new ClerkApi(room, stream, token);
const book = new Book(room, api);
const { sale } = book;
const desk = new Desk(room, book);
const queue = new ActionQueue();
const paddles = new Paddles(api, sale);
const actions = new Actions({ api, book, desk, queue, paddles });
const prompts = new Prompts(sale, actions, queue);
const notice = startNotice(api, sale, queue);
const edit = startEditor(api, book, paddles);
const fileImport = new Import(api, sale);

showLists(room, book, desk);
announceBids(room);
startTerms(api, sale);
showCatalogue(book);
showResults(room, api, book, { stream, token });
showEarlierSales(api, sale, stream);
const loadBidders = showBidders(api, sale);

startKeys(desk, {
  f: (seen) => actions.bid(seen, 'floor'),
  t: (seen) => actions.bid(seen, 'phone'),
  w: (seen) => actions.warn(seen),
  h: (seen) => actions.hammer(seen),
  p: (seen) => actions.pass(seen),
  u: (seen) => actions.undo(seen),
  n: (seen) => actions.next(seen),
  enter: (seen) => actions.nameBuyer(seen),
  x: (seen) => actions.giveToRoom(seen),
  b: (seen) => actions.putBack(seen),
  a: (seen) => prompts.ask(seen, 'amount'),
  s: (seen) => prompts.ask(seen, 'step'),
  c: (seen) => prompts.commission(seen),
  k: (seen) => prompts.countdown(seen),
  g: () => prompts.go(),
  m: notice.write,
  z: notice.togglePause,
  r: ({ lot }) => edit((prompts.unclosed(lot) ?? lot).lot, 'reserve'),
  e: ({ lot }) => edit(lot.lot, 'title'),
  '?': () => find('#help-dialog', HTMLDialogElement).showModal(),
});
onClickOf(document.body, 'lot', (name, { dataset }) => edit(name, dataset.field ?? 'title'));
onClickOf(document.body, 'close', (_, button) => button.closest('dialog')?.close());
onClickOf(find('#book'), 'remove', (seq, { dataset }) => actions.removeMax(dataset.of ?? '', seq));
find('#add-lot').addEventListener('click', () => edit(null, 'lot'));

const selectTab = startTabs(() => {
  sale.repaint();
  loadBidders();
});
onClickOf(document.body, 'import', (kind) => {
  selectTab('setup');
  fileImport.offer(kind);
});
offerNextSale(api, sale, () => selectTab('setup'));
sale.whenReplaced(() => {
  desk.paddle = '';
  for (const dialog of document.querySelectorAll('dialog')) dialog.close();
});
let isFirstPaint = true;
sale.watch(() => {
  if (isFirstPaint && !sale.terms?.lots) selectTab('setup');
  isFirstPaint = false;
});
sale.watch(() => keepScreenOn(sale.current !== undefined));
