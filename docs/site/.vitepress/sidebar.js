// Reads the site's navigation from the manual's front page.

/**
 * Each heading becomes a group, and each list item that begins with a link becomes an entry.
 * @param {string} frontPage
 */
export function sidebarOf(frontPage) {
  const parts = frontPage.split(/^## /m).slice(1);
  return parts.map((text) => {
    const [part, ...groups] = text.split(/^### /m).map(groupOf);
    const folded = groups.map((group) => ({ ...group, collapsed: true }));
    return { text: part.text, items: [...part.items, ...folded] };
  });
}

/** @param {string} section A heading's text and the lines below it. */
function groupOf(section) {
  const [heading] = section.split('\n');
  const links = [...section.matchAll(/^- \[(.+?)\]\((.+?)\.md\)/gm)];
  return { text: heading, items: links.map(([, text, page]) => ({ text, link: `/${page}` })) };
}
