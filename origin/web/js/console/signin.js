// The console's sign-in. Credentials stay in this tab and are sent only in a header.
import { NodeError, causeOf, hasStatus, isNodeClosed, json } from '../../sdk/request.js';
import { tokenOfPage } from '../address.js';
import { STORAGE_KEY, storedAuthorization } from '../operator.js';
import { find, showNote } from '../ui.js';
import { suspendDialogs } from './dialog.js';

/** Other characters are invalid in a header. */
const TOKEN = /^[!-~]+$/;
const BAD_TOKEN = 'That is not a token: it contains spaces or special characters.';

const form = find('#sign-in', HTMLFormElement);
const note = find('#sign-in-note');
const signOut = find('#sign-out');
const offer = find('#sign-in-offer');
const cancel = find('#sign-in-cancel');
const [token, user, password] = ['#token', '#user', '#password'].map((id) => find(id, HTMLInputElement));

/** The value of the `Authorization` header; empty if signed out. */
let authorization = '';

/** @param {string} value */
function remember(value) {
  authorization = value;
  signOut.hidden = !value;
  try {
    if (value) sessionStorage.setItem(STORAGE_KEY, value);
    else sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    // Storage is blocked: the sign-in lasts until the next page load.
  }
}

/** Notes that the API has answered, so that the player page may ask it for a token even without a sign-in. */
export function noteOperator() {
  try {
    sessionStorage.setItem(STORAGE_KEY, authorization);
  } catch {
    // Storage is blocked: the player page asks for a token.
  }
}

/** @returns {Record<string, string>} the operator's credentials as request headers */
export function credentials() {
  return authorization ? { authorization } : {};
}

/** The user's name, or null without a sign-in by password. */
export function signedInUser() {
  const [scheme, encoded] = authorization.split(' ');
  if (scheme !== 'Basic') return null;
  const bytes = Uint8Array.from(atob(encoded), (byte) => byte.charCodeAt(0));
  return new TextDecoder().decode(bytes).split(':')[0];
}

/** Whether the page shows the form instead of the console. */
export function isSigningIn() {
  return !form.hidden;
}

/** @param {boolean} shown */
function showForm(shown) {
  form.hidden = !shown;
  find('#console').hidden = shown;
  offer.hidden = true;
  suspendDialogs(shown);
  if (shown) token.focus();
}

/**
 * Shows the form if other credentials may overcome `error`, and returns whether it did.
 * @param {unknown} error
 */
export function askToSignIn(error) {
  const isRefused = hasStatus(error, 401) || (authorization !== '' && hasStatus(error, 403));
  if (!isRefused || isNodeClosed(error)) return false;
  if (isSigningIn()) return true;
  showNote(note, authorization ? causeOf(error) : '');
  remember('');
  cancel.hidden = true;
  showForm(true);
  return true;
}

/**
 * Offers the form to a visitor who may read without credentials.
 * @param {boolean} mayHelp whether credentials could give more rights
 */
export function offerSignIn(mayHelp) {
  offer.hidden = !mayHelp || authorization !== '' || isSigningIn();
}

/** The form's credentials as a header value. Throws if they are incomplete. */
function entered() {
  const text = token.value.trim();
  if (text && !TOKEN.test(text)) throw new Error(BAD_TOKEN);
  if (text) return `Bearer ${text}`;
  if (!user.value.trim()) throw new Error('Enter a token, or a user and a password.');
  const bytes = new TextEncoder().encode(`${user.value.trim()}:${password.value}`);
  return `Basic ${btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''))}`;
}

/**
 * Takes credentials from the page's address or from storage, and activates the form.
 * @param {() => void} onSignIn
 */
export function startSignIn(onSignIn) {
  const given = tokenOfPage();
  if (given) {
    const url = new URL(window.location.href);
    for (const name of ['token', 'jwt']) url.searchParams.delete(name);
    window.history.replaceState(null, '', url);
  }
  remember(given && TOKEN.test(given) ? `Bearer ${given}` : (storedAuthorization() ?? ''));

  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    showNote(note, '');
    try {
      const header = entered();
      await json('/api/v1/node', { headers: { authorization: header } });
      remember(header);
    } catch (error) {
      showNote(note, causeOf(error));
      // A refused token would take precedence over a password at the next attempt.
      if (error instanceof NodeError && error.slug === 'token-invalid') token.value = '';
      return;
    }
    form.reset();
    showForm(false);
    onSignIn();
  });
  offer.addEventListener('click', () => {
    cancel.hidden = false;
    showForm(true);
  });
  cancel.addEventListener('click', () => showForm(false));
  signOut.addEventListener('click', () => {
    remember('');
    window.location.reload();
  });
}
