// The page's tabs, by pointer and by arrow keys.
import { find } from './ui.js';

/**
 * Returns a function that selects the tab of a panel.
 * @param {() => void} onChange
 */
export function startTabs(onChange) {
  const tabs = [...find('[role="tablist"]').querySelectorAll('button')];
  /** @param {string | null} panel */
  const select = (panel) => {
    for (const tab of tabs) {
      const own = tab.getAttribute('aria-controls');
      tab.ariaSelected = String(own === panel);
      tab.tabIndex = own === panel ? 0 : -1;
      find(`#${own}`).hidden = own !== panel;
    }
    onChange();
  };
  for (const [index, tab] of tabs.entries()) {
    tab.tabIndex = index === 0 ? 0 : -1;
    tab.addEventListener('click', () => select(tab.getAttribute('aria-controls')));
    tab.addEventListener('keydown', ({ key }) => {
      /** @type {Partial<Record<string, number>>} */
      const targets = { ArrowLeft: index - 1, ArrowRight: (index + 1) % tabs.length, Home: 0, End: -1 };
      const target = targets[key];
      if (target === undefined) return;
      tabs.at(target)?.focus();
      tabs.at(target)?.click();
    });
  }
  return select;
}
