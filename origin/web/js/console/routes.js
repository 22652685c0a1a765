// The console's addresses. An address only selects what is shown: following a link never changes anything.
import { queryOf } from './api.js';

/** @returns {import('./types.js').Route} */
export function currentRoute() {
  const [path, query] = window.location.hash.replace(/^#\/?/, '').split('?');
  const [page, ...rest] = path.split('/');
  return { page: page || 'streams', name: rest.join('/'), query: new URLSearchParams(query) };
}

/**
 * @param {string} stream
 * @param {string} [tab]
 */
export const streamAddress = (stream, tab) => `#/streams/${stream}${queryOf({ tab })}`;

/**
 * Puts a filter into the address, so that it survives a reload and the Back button.
 * @param {string} name
 * @param {string | number} value
 */
export function keepInAddress(name, value) {
  const [path] = window.location.hash.split('?');
  const query = queryOf({ ...Object.fromEntries(currentRoute().query), [name]: value });
  window.history.replaceState(null, '', (path || '#/streams') + query);
}
