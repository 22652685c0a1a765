// Drives the console as an operator does, by keyboard.
import assert from 'node:assert/strict';
import path from 'node:path';
import axe from 'axe-core';
import { open } from './browser.mjs';
import { send } from './services.mjs';
import { OUT } from './wait.mjs';

/** The node's own machine needs no sign-in, unless it is behind a proxy. */
export const REMOTE = { 'x-forwarded-for': '192.0.2.7' };
const SIZES = { tablet: { width: 768, height: 1024 }, desk: { width: 1280, height: 800 } };
/** Long enough for an election on a busy machine. */
const TIMEOUT_MS = 60_000;

/** A change by the API from the node's own machine, which must succeed. */
export async function change(node, method, route, body) {
  const response = await send(node, method, `/api/v1/${route}`, body);
  const text = await response.text();
  assert.ok(response.ok, `${method} ${route}: ${text}`);
  return text && JSON.parse(text);
}

export class Operator {
  static async open(browser, name, url, options = { extraHTTPHeaders: REMOTE }) {
    return new Operator(await open(browser, `console-${name}`, url, { locale: 'en-GB', ...options }));
  }

  constructor(page) {
    this.page = page;
    /** Where the keyboard is: in the open dialog, if there is one. */
    this.scope = page.locator('dialog[open], body:not(:has(dialog[open]))');
    page.setDefaultTimeout(TIMEOUT_MS);
  }

  button(name) {
    return this.scope.getByRole('button', { name, exact: true });
  }

  press(name) {
    return this.button(name).press('Enter');
  }

  /** Follows a link within the console, and waits for the new view, which takes the focus. */
  async follow(name) {
    await this.page.getByRole('link', { name, exact: true }).first().press('Enter');
    await this.page.locator('main:focus, #view [autofocus]:focus').waitFor();
  }

  field(label) {
    return this.scope.getByLabel(label, { exact: true }).filter({ visible: true });
  }

  value(label) {
    return this.field(label).inputValue();
  }

  async fill(values) {
    for (const [label, value] of Object.entries(values)) await this.field(label).fill(value);
  }

  /** Submits a dialog, and waits until it is accepted. */
  async confirm(name) {
    await this.press(name);
    await this.page.locator('dialog').waitFor({ state: 'detached' });
  }

  sees(text) {
    return this.scope.getByText(text).filter({ visible: true }).first().waitFor();
  }

  isAlerted(text) {
    return this.scope.getByRole('alert').filter({ hasText: text }).first().waitFor();
  }

  /** The table rows that have all of `texts`. */
  row(...texts) {
    return texts.reduce((rows, hasText) => rows.filter({ hasText }), this.page.locator('tbody tr'));
  }

  /** Saves `tests/out/console-NAME-SIZE.png`. Fails if anything scrolls sideways, or if axe finds anything. */
  async check(name) {
    const { page } = this;
    for (const [size, viewport] of Object.entries(SIZES)) {
      await page.setViewportSize(viewport);
      await page.screenshot({
        path: path.join(OUT, `console-${name}-${size}.png`),
        fullPage: true,
        animations: 'disabled',
      });
      const excess = await page
        .locator('html, .table, dialog')
        .evaluateAll((boxes) => Math.max(...boxes.map((box) => box.scrollWidth - box.clientWidth)));
      assert.equal(excess, 0, `${name} fits a ${size}`);
    }
    if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
    const violations = await page.evaluate(
      async () => (await window.axe.run({ resultTypes: ['violations'] })).violations,
    );
    assert.deepEqual(
      violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${name}: ${id} in ${html}`)),
      [],
    );
    assert.deepEqual(page.failures, []);
  }

  close() {
    return this.page.context().close();
  }
}
