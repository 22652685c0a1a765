// A lot's photos in its sheet: a strip to swipe through, and a thumbnail for each.
import { addressOf, isWebAddress, photosOf } from './lot-view.js';
import { onClickOf } from './patch.js';
import { element, find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot } from '../sdk/types.js' */

/**
 * A photo that opens at its full size.
 * @param {string} src
 * @param {string} alt
 */
function slide(src, alt) {
  const href = isWebAddress(src) ? src : null;
  return element('a', { href, target: '_blank', rel: 'noopener' }, element('img', { loading: 'lazy', alt, src }));
}

/**
 * @param {string} src
 * @param {number} index
 */
function thumbnail(src, index) {
  const attributes = { type: 'button', class: 'photo', 'data-photo': index, 'aria-label': `Show photo ${index + 1}` };
  return element('button', attributes, element('img', { loading: 'lazy', alt: '', src }));
}

export class Gallery {
  #strip = find('#slides');
  #thumbnails = find('#thumbnails');
  /** The lot and its photos. A repaint for anything else leaves the strip where it is. */
  #shown = '';
  #current = 0;
  /** The strip's width when it was last turned. A scroll at another width comes from the layout, not from a swipe. */
  #width = 0;
  #room;

  /** @param {Room} room */
  constructor(room) {
    this.#room = room;
    onClickOf(this.#thumbnails, 'photo', (index) => this.#turnTo(Number(index)));
    this.#strip.addEventListener('scroll', () => {
      const { scrollLeft, clientWidth } = this.#strip;
      if (clientWidth > 0 && clientWidth === this.#width) this.#mark(Math.round(scrollLeft / clientWidth));
    });
    // A phone that is turned, or a sheet that opens again, keeps its photo.
    new ResizeObserver(() => this.#turnTo(this.#current)).observe(this.#strip);
  }

  /** @param {Lot} lot */
  show(lot) {
    const sources = photosOf(lot).map((photo) => addressOf(photo, this.#room));
    const wanted = JSON.stringify([lot.lot, sources]);
    if (wanted === this.#shown) return;
    this.#shown = wanted;
    find('#gallery').hidden = sources.length === 0;
    this.#strip.replaceChildren(...sources.map((src, index) => slide(src, `Photo ${index + 1} of ${sources.length}`)));
    this.#thumbnails.replaceChildren(...(sources.length > 1 ? sources.map(thumbnail) : []));
    this.#turnTo(0);
  }

  /** @param {number} index */
  #turnTo(index) {
    this.#width = this.#strip.clientWidth;
    this.#strip.scrollLeft = index * this.#width;
    this.#mark(index);
  }

  /** @param {number} current */
  #mark(current) {
    this.#current = current;
    for (const [index, button] of [...this.#thumbnails.children].entries()) {
      button.ariaCurrent = String(index === current);
    }
  }
}
