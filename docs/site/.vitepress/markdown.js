// Makes pages that are written for a git host mean the same on the site.
import path from 'node:path/posix';

/** @typedef {import('vitepress').MarkdownRenderer} Renderer */

/**
 * Points links that leave `docs/` at the repository, and links to the front page at the site's index.
 * @param {Renderer} markdown
 * @param {string} repository
 */
export function rewriteLinks(markdown, repository) {
  markdown.core.ruler.push('rewrite-links', ({ tokens, env }) => {
    const folder = path.join('docs', path.dirname(env.relativePath));
    for (const token of tokens.flatMap((block) => block.children ?? [])) {
      const href = token.attrGet('href');
      if (!href || URL.canParse(href)) continue;
      const target = path.join(folder, href);
      if (!target.startsWith('docs/')) token.attrSet('href', `${repository}/blob/main/${target}`);
      if (target.startsWith('docs/README.md')) token.attrSet('href', href.replace('README.md', 'index.md'));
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
