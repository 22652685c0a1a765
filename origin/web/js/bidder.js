// The bidder's page.
import { checkAddress } from './address.js';
import { keepScreenOn } from './awake.js';
import { showAccount } from './bidder-account.js';
import { Bids } from './bidder-bids.js';
import { showCatalogue } from './bidder-catalogue.js';
import { followLayout } from './bidder-layout.js';
import { showLot } from './bidder-lot.js';
import { showPurchases } from './bidder-purchases.js';
import { startSheet } from './bidder-sheet.js';
import { offerFile } from './download.js';
import { onClickOf } from './patch.js';
import { fetchBody } from './room-requests.js';
import { showHouse } from './sale-house.js';
import { joinSale, publicLots } from './sale-page.js';
import { SaleState } from './sale-state.js';
import { startTabs } from './tabs.js';
import { find } from './ui.js';

const { room, stream, fetchAsListener } = joinSale('sale');
const sale = new SaleState(room, publicLots(fetchAsListener));
const bids = new Bids(room, stream, () => sale.repaint());

followLayout();
find('#check', HTMLAnchorElement).href = checkAddress(stream);
showHouse(room, sale);
const choose = showLot(room, sale, bids);
const openSheet = startSheet(room, sale, bids, choose);
showCatalogue(room, sale, bids);
showAccount(room, sale, bids, stream);
showPurchases(room, sale);
startTabs(() => sale.repaint());
onClickOf(find('main'), 'lot', openSheet);
offerFile('#save-log', `${stream}-log.ndjson`, () => fetchAsListener('log'));
offerFile('#save-keys', `${stream}-keys.json`, () => fetchBody(room, '/rooms/-/keys'));
sale.watch(() => keepScreenOn(sale.current !== undefined));
