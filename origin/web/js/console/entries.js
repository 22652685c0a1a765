// Reads and writes the entries of the settings. Every write is conditional, so none overwrites another's.
import { hasStatus } from '../../sdk/request.js';
import { get, getIfPresent, send } from './api.js';

/** @import { Entry, Section, Value } from './types.js' */

/** @type {Partial<Record<string, string>>} */
const KINDS = { pull: 'a camera', record: 'a recording entry', 'auth.rules': 'an access rule' };

/**
 * @param {string} section
 * @param {string} id
 */
const pathOf = (section, id) => `settings/${section}/${encodeURIComponent(id).replaceAll('%40', '@')}`;

export async function listSections() {
  /** @type {{sections: Section[]}} */
  const { sections } = await get('settings');
  return sections;
}

/**
 * @param {string} section
 * @param {{stream?: string, search?: string, offset?: number, limit?: number}} [query]
 * @returns {Promise<{entries: Entry[], total: number}>}
 */
export const listEntries = (section, query) => get(`settings/${section}`, query);

/**
 * @param {string} section
 * @param {string} id
 * @returns {Promise<Entry | null>}
 */
export const readEntry = (section, id) => getIfPresent(pathOf(section, id));

/**
 * @param {string} section
 * @param {string} stream
 * @returns {Promise<Entry | undefined>}
 */
export async function firstMatch(section, stream) {
  const { entries } = await listEntries(section, { stream, limit: 1 });
  return entries[0];
}

/**
 * An entry's stream names and patterns.
 * @param {Entry} entry
 */
export const streamsOf = (entry) => [entry.streams ?? entry.stream ?? []].flat().map(String);

/**
 * The id for a stream's own entry. An id has no slash, and at most 128 characters.
 * @param {string} stream
 */
export const idFor = (stream) => stream.replaceAll('/', '@').slice(-128);

/**
 * @param {string} section
 * @param {string} id
 * @param {Record<string, Value>} body
 * @returns {Promise<Entry>}
 */
export async function createEntry(section, id, body) {
  try {
    const response = await send('PUT', pathOf(section, id), { body, headers: { 'if-none-match': '*' } });
    return await response.json();
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    const stream = String(body.stream ?? body.streams);
    const kind = idFor(stream) === id && KINDS[section];
    const cause = kind ? `${stream} already has ${kind}` : `The name “${id}” is taken`;
    throw new Error(`${cause}. Choose another name, or edit the existing one.`, { cause: error });
  }
}

/**
 * @param {string} section
 * @param {Entry} entry as it was read
 * @param {Record<string, Value>} body the keys to change
 * @returns {Promise<Entry>}
 */
export async function changeEntry(section, { id, etag }, body) {
  const response = await send('PATCH', pathOf(section, id), { body, headers: { 'if-match': etag } });
  return response.json();
}

/**
 * @param {string} section
 * @param {Entry} entry as it was read
 */
export const deleteEntry = (section, entry) => sendIfUnchanged('DELETE', section, entry);

/**
 * @param {string} section
 * @param {Entry} entry as it was read
 * @param {boolean} enabled
 */
export const setEnabled = (section, entry, enabled) => sendIfUnchanged('PATCH', section, entry, { enabled });

/**
 * @param {string} method
 * @param {string} section
 * @param {Entry} entry
 * @param {Record<string, Value>} [body]
 */
async function sendIfUnchanged(method, section, { id, etag }, body) {
  try {
    await send(method, pathOf(section, id), { body, headers: { 'if-match': etag } });
  } catch (error) {
    if (!hasStatus(error, 404, 412)) throw error;
    throw new Error(`“${id}” was changed or deleted meanwhile. Check it in the list.`, { cause: error });
  }
}
