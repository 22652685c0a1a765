// The rooms that have a sale, and the links to their pages.
import { get, queryOf, signToken } from './api.js';
import { ask, tell } from './dialog.js';
import { h, render } from './dom.js';
import { count } from './format.js';
import { field, input, lifetimeSelect, streamNameIn } from './forms.js';
import { Pager, noMatch } from './pager.js';
import { streamAddress } from './routes.js';
import { mayManage, session } from './session.js';
import {
  actions,
  button,
  copyableLink,
  emptyState,
  linkButton,
  note,
  pageHead,
  pending,
  pill,
  row,
  rowButton,
  table,
} from './widgets.js';

/** @import { View } from './types.js' */
/** @typedef {{room: string, lots: number, open_lots: number}} Room */

const REFRESH_MS = 10_000;

/**
 * @param {string} stream
 * @param {'clerk' | 'board'} page
 * @param {string} [token]
 */
const pageUrl = (stream, page, token) => `${window.location.origin}/rooms/${stream}/-/${page}${queryOf({ token })}`;

/** @param {string} [room] */
function askForSale(room) {
  const name = input({ required: true, value: room, placeholder: 'auction/spring' });
  const clerk = input({ required: true, value: 'clerk' });
  const lifetime = lifetimeSelect('12h');
  const needsTokens = session.node.protected;
  ask(room ? 'Open the sale' : 'New sale', {
    content: [
      field('Stream name', name, 'A sale belongs to a stream, which need not be live.'),
      needsTokens &&
        h(
          'div',
          { class: 'fields' },
          field('Clerk', clerk, 'The subject of the clerk’s token.'),
          field('Valid for', lifetime),
        ),
    ],
    action: 'Make the links',
    async submit() {
      const stream = streamNameIn(name);
      /** @type {(right: string, sub: string) => Promise<string | undefined>} */
      const tokenFor = async (right, sub) => {
        if (!needsTokens) return undefined;
        const { token } = await signToken({ play: [stream], room: [right], sub }, lifetime.value);
        return token;
      };
      tell(
        `The sale of ${stream}`,
        note([
          'The clerk imports the catalogue and runs the sale. The board is the screen for the saleroom.',
          needsTokens && ' Each link has a token for this stream alone.',
        ]),
        copyableLink('Clerk’s console', pageUrl(stream, 'clerk', await tokenFor('clerk', clerk.value.trim()))),
        copyableLink('Board', pageUrl(stream, 'board', await tokenFor('read', 'board'))),
      );
    },
  });
}

/** @param {Room} room */
function saleRow({ room, lots, open_lots: openLots }) {
  const controls = session.node.protected
    ? mayManage() && rowButton('Open the sale', room, () => askForSale(room))
    : [
        linkButton('Clerk’s console', pageUrl(room, 'clerk'), 'small'),
        linkButton('Board', pageUrl(room, 'board'), 'small'),
      ];
  return row(
    room,
    h('a', { class: 'name', href: streamAddress(room) }, room),
    count(lots),
    openLots > 0 ? pill('Taking bids', 'good') : pill('No open lot'),
    actions(controls),
  );
}

async function listRooms() {
  const rooms = [];
  let after = null;
  do {
    /** @type {{rooms: Room[], next: string | null}} */
    const page = await get('rooms', { limit: 1000, after });
    rooms.push(...page.rooms);
    after = page.next;
  } while (after);
  return rooms;
}

/** @returns {View} */
export function salesView() {
  const pager = new Pager('Search sales', draw);
  const list = pending();
  /** @type {Room[] | null} */
  let rooms = null;

  function draw() {
    if (!rooms) return;
    const found = rooms.filter(({ room }) => pager.matches(room));
    if (rooms.length === 0) {
      render(list, emptyState('No sales yet', 'A sale is listed once its clerk has saved its terms or a lot.'));
    } else if (found.length === 0) {
      render(list, noMatch());
    } else {
      render(
        list,
        table('Sales', ['Stream', 'Lots', 'State', ''], pager.pageOf(found).map(saleRow)),
        pager.controls(found.length),
      );
    }
  }

  async function refresh() {
    rooms = await listRooms();
    draw();
  }

  const content = [
    pageHead(
      'Sales',
      'Live auctions. A clerk runs each from a console of its own.',
      mayManage() && button('New sale', () => askForSale(), 'main'),
    ),
    h('div', { class: 'toolbar' }, pager.searchField),
    list,
  ];
  return { title: 'Sales', content, refresh, intervalMs: REFRESH_MS };
}
