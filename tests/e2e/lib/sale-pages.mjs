// Drives the pages of a sale as their users do: the clerk by keyboard, a bidder by touch. Amounts are in euros.
import path from 'node:path';
import { OUT } from './wait.mjs';

/** Long enough for an election on a busy machine. */
export const TIMEOUT_MS = 60_000;

export const euros = (amount) => `€${amount.toLocaleString('en-US')}`;

/** Runs in the page: resolves once all selectors have their texts, or after `timeoutMs` with what is wrong. */
function waitForTexts([wanted, timeoutMs]) {
  const differences = () =>
    wanted.flatMap(([selector, text]) => {
      const found = document.querySelector(selector)?.textContent.trim();
      const fits = text instanceof RegExp ? text.test(found ?? '') : found === text;
      return fits ? [] : [`${selector} is “${found}”, not “${text}”`];
    });
  return new Promise((resolve) => {
    const finish = () => {
      observer.disconnect();
      clearTimeout(timer);
      resolve(differences());
    };
    const check = () => differences().length === 0 && finish();
    const observer = new MutationObserver(check);
    const timer = setTimeout(finish, timeoutMs);
    observer.observe(document, { subtree: true, childList: true, attributes: true });
    check();
  });
}

export class SalePage {
  constructor(name, page) {
    this.name = name;
    this.page = page;
    page.setDefaultTimeout(TIMEOUT_MS);
  }

  /** Waits until each selector has its text, or matches its pattern, all at the same time. */
  async shows(texts) {
    const found = await this.page.evaluate(waitForTexts, [Object.entries(texts), TIMEOUT_MS]);
    if (found.length === 0) return;
    await this.page.screenshot({ path: path.join(OUT, `sale-${this.name}-failed.png`) });
    throw new Error(`${this.name}: ${found.join('; ')}`);
  }

  /** Presses a button, and returns the path of the file that it saves. */
  async download(label) {
    const saving = this.page.waitForEvent('download');
    await this.page.getByRole('button', { name: label }).press('Enter');
    const download = await saving;
    const file = path.join(OUT, `sale-${this.name}-${label.replaceAll(' ', '-')}-${download.suggestedFilename()}`);
    await download.saveAs(file);
    return file;
  }

  /** Makes the page act in the very task in which `selector` next changes, before anybody could have read it. */
  actOnChange(selector, action) {
    return this.page.evaluate(
      ([watched, { key, click }]) => {
        const observer = new MutationObserver(() => {
          observer.disconnect();
          if (key) document.body.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
          if (!click) return;
          document.querySelector(click).dispatchEvent(new PointerEvent('pointerdown'));
          document.querySelector(click).dispatchEvent(new MouseEvent('click', { detail: 1 }));
        });
        observer.observe(document.querySelector(watched), { childList: true });
      },
      [selector, action],
    );
  }
}

export class Clerk extends SalePage {
  tab(name) {
    return this.page.getByRole('tab', { name }).press('Enter');
  }

  /** Types keys, and waits for the console's answer. */
  async keys(keys, answer) {
    await this.page.keyboard.type(keys);
    await this.shows({ '#keys[aria-busy="false"] ~ #feedback': answer });
  }

  /** Waits until the console has shown a price for long enough to take a key for it. */
  reads(price) {
    return this.shows({ '#price': euros(price), '#hammer[aria-disabled="false"] kbd': 'H' });
  }

  /** Like `reads`, for a lot's first bid: the console shows the start price before that too. */
  async readsBid(price) {
    await this.shows({ '#hammer small': /^(Sell at|Below the reserve)/ });
    await this.reads(price);
  }

  /** Opens a dialog by its key, and fills one field after the other. */
  async submit(key, ...values) {
    await this.page.keyboard.type(key);
    for (const [index, value] of values.entries()) {
      if (index > 0) await this.page.keyboard.press('Tab');
      await this.page.keyboard.insertText(value);
    }
    await this.page.keyboard.press('Enter');
  }

  /** Like `submit`, and waits until the dialog has closed. */
  async prompt(key, ...values) {
    await this.submit(key, ...values);
    await this.page.locator('dialog[open]').waitFor({ state: 'detached' });
  }

  async next(lot) {
    await this.keys('n', `Lot ${lot} is open.`);
    await this.shows({ '#lot-number': `Lot ${lot}`, '#lot-state': 'Open' });
  }

  /** Takes a bid at the ask; `keys` is `f` or `t`, after a paddle if there is one. */
  async takes(keys, amount) {
    await this.keys(keys, new RegExp(`bid of ${euros(amount)}\\b`));
    await this.shows({ '#price': euros(amount), '#standing': keys.endsWith('t') ? 'Telephone bid' : 'Floor bid' });
  }

  /**
   * Holds the next hammer's request until the page's function `first` is done, or loses its answer. This is done in the
   * page, since a route of Playwright's can miss a request that follows it at once.
   */
  meddleWithHammer(how) {
    return this.page.evaluate(({ first, losesAnswer }) => {
      const { fetch } = window;
      window.fetch = async (url, options) => {
        if (!String(url).endsWith('/close')) return fetch(url, options);
        window.fetch = fetch;
        if (first) await window[first]();
        const response = await fetch(url, options);
        if (losesAnswer) throw new TypeError('Failed to fetch');
        return response;
      };
    }, how);
  }

  async hammer(price, paddle = '') {
    await this.reads(price);
    await this.keys(`${paddle}h`, /^Hammer on lot/);
    await this.shows({ '#lot-state': /^(Sold|Not sold)$/ });
  }
}

export class Bidder extends SalePage {
  /** The number of bids and maximums that were accepted. */
  accepted = 0;

  isOffered(amount) {
    return this.shows({ '#bid[data-state="ready"]': `Bid ${euros(amount)}` });
  }

  async touch(amount) {
    await this.isOffered(amount);
    await this.page.locator('#bid').tap();
  }

  /** Bids, and waits until the page has stored the receipt. */
  async bid(amount) {
    await this.touch(amount);
    this.accepted += 1;
    await this.hasReceipts();
  }

  hasReceipts() {
    return this.page.waitForFunction((count) => localStorage.length === count, this.accepted);
  }

  /** Enters a maximum in the open sheet. `refusal` is what the page must answer, if it is not accepted. */
  async leaveMax(typed, amount, refusal) {
    await this.page.getByLabel('Your maximum').fill(typed);
    await this.page.getByRole('button', { name: `Leave a maximum of ${euros(amount)}` }).tap();
    await this.shows({ '#max-note': refusal ?? new RegExp(`^We will bid up to ${euros(amount)} `) });
    if (!refusal) this.accepted += 1;
  }

  closeSheet() {
    return this.page.getByRole('button', { name: 'Close', exact: true }).tap();
  }
}
