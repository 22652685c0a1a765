// Makes pages that are written for a git host mean the same on the site.
import path from 'node:path/posix';

/** @typedef {import('vitepress').MarkdownRenderer} Renderer */

/**
 * Points links to the front page at the site's index, and links that leave `docs/` at `sourceUrl`. Without that
 * address, they become text that names the file.
 * @param {Renderer} markdown
 * @param {string | undefined} sourceUrl
 */
export function rewriteLinks(markdown, sourceUrl) {
  markdown.core.ruler.push('rewrite-links', ({ tokens, env }) => {
    const folder = path.join('docs', path.dirname(env.relativePath));
    const inline = tokens.flatMap((block) => block.children ?? []);
    for (const [index, token] of inline.entries()) {
      const href = token.attrGet('href');
      if (!href || URL.canParse(href)) continue;
      const target = path.join(folder, href);
      if (target.startsWith('docs/README.md')) token.attrSet('href', href.replace('README.md', 'index.md'));
      if (target.startsWith('docs/')) continue;
      if (sourceUrl) {
        token.attrSet('href', `${sourceUrl}/${target}`);
      } else {
        const end = inline.slice(index).find(({ type }) => type === 'link_close');
        Object.assign(token, { type: 'abbr_open', tag: 'abbr', attrs: [['title', `In the source: ${target}`]] });
        Object.assign(end, { type: 'abbr_close', tag: 'abbr' });
      }
    }
  });
}

/**
 * Keeps Vue from evaluating `{{ … }}` in inline code.
 * @param {Renderer} markdown
 */
export function keepCodeLiteral(markdown) {
  markdown.renderer.rules.code_inline = (tokens, index) =>
    `<code v-pre>${markdown.utils.escapeHtml(tokens[index].content)}</code>`;
}

/**
 * Marks the paths of `<img>` tags as relative: the bundler would take them for names of packages.
 * @param {Renderer} markdown
 */
export function resolveImageTags(markdown) {
  for (const type of ['html_block', 'html_inline']) {
    markdown.renderer.rules[type] = (tokens, index) =>
      tokens[index].content.replaceAll('src="images/', 'src="./images/');
  }
}
