// A list of lots, searched by number, title and description.
import { PagedList } from './paged-list.js';

/** @import { Lot } from '../sdk/types.js' */

/**
 * @typedef {object} LotListOptions
 * @property {number} pageSize
 * @property {(isSearching: boolean) => Lot[]} lots
 * @property {(lot: Lot) => HTMLElement} row
 * @property {() => string} whenEmpty
 * @property {(lot: Lot) => string} [textOf] what a search looks at in place of the description
 */

/** @extends {PagedList<Lot>} */
export class LotList extends PagedList {
  /**
   * @param {HTMLElement} root
   * @param {LotListOptions} options
   */
  constructor(root, { lots, textOf, ...options }) {
    super(root, {
      ...options,
      noun: 'lot',
      items: lots,
      numberOf: ({ lot }) => lot,
      textOf: (lot) => `${lot.title} ${textOf?.(lot) ?? lot.description ?? ''}`,
    });
  }
}
