// The dialogs that make and revoke tokens.
import { queryOf, send, signToken } from './api.js';
import { ask, tell } from './dialog.js';
import { h } from './dom.js';
import { dateTime, rightsOf } from './format.js';
import { field, input, lifetimeSelect, listIn, select } from './forms.js';
import { notify } from './notice.js';
import { banner, copyable, note, tags } from './widgets.js';

/** @import { Claims } from './types.js' */

const ROOM_RIGHTS = {
  '': 'Default',
  read: 'Read',
  'read,chat': 'Chat',
  'read,chat,bid': 'Chat and bid',
  'read,chat,moderate': 'Moderate',
  clerk: 'Run sales',
};

export function askForToken() {
  const subject = input();
  const play = input();
  const publish = input();
  const sessions = input({ type: 'number', min: 1, placeholder: 'No limit' });
  const access = select({ '': 'No access', api: 'Read', admin: 'Read and change (admin)' });
  const room = select(ROOM_RIGHTS);
  const lifetime = lifetimeSelect('12h');
  ask('Make a token', {
    content: [
      field('Subject', subject, 'Whose token it is. Sessions and the audit log show it.'),
      field('May play', play, 'Stream names or patterns, separated by commas: events/* for a group, ** for all.'),
      field('May publish', publish),
      h(
        'div',
        { class: 'fields' },
        field('Valid for', lifetime),
        field('Sessions at a time', sessions),
        field('Console and API', access),
        field('In rooms', room),
      ),
    ],
    action: 'Make the token',
    async submit() {
      const lists = Object.entries({ play, publish, room }).map(([claim, control]) => [claim, listIn(control, ',')]);
      /** @type {Claims} */
      const claims = {
        ...Object.fromEntries(lists.filter(([, items]) => items.length > 0)),
        ...(access.value && { [access.value]: true }),
        sub: subject.value.trim() || undefined,
        max_sessions: sessions.valueAsNumber || undefined,
      };
      if (!claims.play && !claims.publish && !access.value) {
        throw new Error('This token would allow nothing. Name a stream, or give it access to the API.');
      }
      const { token, expires, warnings } = await signToken(claims, lifetime.value);
      tell(
        'Your token',
        note(`Copy it now: it is not shown again. It works until ${dateTime(expires * 1000)}.`),
        warnings.map((warning) => banner('warn', warning)),
        copyable('Token', token),
      );
    },
  });
}

/** @param {Claims} claims */
export function askToRevoke(claims) {
  ask(`Revoke the token ${claims.sub ? `of ${claims.sub}` : claims.jti}?`, {
    content: [
      tags(rightsOf(claims)),
      note(
        'Every node refuses it from now on, and ends its sessions. An HLS player with a shared pass may go on for up to a day. This cannot be undone.',
      ),
    ],
    action: 'Revoke',
    isDestructive: true,
    async submit() {
      const query = queryOf({ expires: claims.exp && Math.ceil(claims.exp) });
      await send('DELETE', `tokens/${encodeURIComponent(claims.jti ?? '')}${query}`);
      notify('The token is revoked');
    },
  });
}

/**
 * @param {string} token
 * @returns {Claims}
 */
function claimsIn(token) {
  try {
    const [, payload] = token.split('.');
    const binary = atob(payload.replaceAll('-', '+').replaceAll('_', '/'));
    const bytes = Uint8Array.from(binary, (byte) => byte.charCodeAt(0));
    return { ...JSON.parse(new TextDecoder().decode(bytes)) };
  } catch (cause) {
    throw new Error('That is not a token. Paste all of it: three parts, joined by dots.', { cause });
  }
}

export function askToRevokePasted() {
  const token = input({ required: true });
  ask('Revoke another token', {
    content: field('Token', token, 'One that is not in the list, such as one that your backend has signed.'),
    action: 'Continue',
    submit() {
      const claims = claimsIn(token.value.trim());
      if (!claims.jti) {
        throw new Error('This token has no id (jti), so it cannot be revoked. Replace the key that signed it.');
      }
      askToRevoke(claims);
    },
  });
}
