// The manual as a VitePress site, built by `./run manual`.
import fs from 'node:fs';
import { fileURLToPath } from 'node:url';
import { slug } from 'github-slugger';
import { defineConfig } from 'vitepress';
import { keepCodeLiteral, resolveImageTags, rewriteLinks } from './markdown.js';
import { sidebarOf } from './sidebar.js';

/** @param {string} file */
const inRepository = (file) => fileURLToPath(new URL(`../../../${file}`, import.meta.url));

/** Where a git host shows the source files, as in `https://HOST/OWNER/NAME/blob/TAG`. */
const sourceUrl = process.env.MANUAL_SOURCE_URL;

export default defineConfig({
  title: 'Headwater',
  description: 'The manual of Headwater, a server for live video',
  srcDir: '..',
  srcExclude: ['site/**'],
  outDir: process.env.MANUAL_DIR ?? inRepository('target/manual'),
  rewrites: { 'README.md': 'index.md' },
  // The tutorial links to the reader's own nodes.
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: slug },
    // Braces are text, as in `/streams/{stream}`.
    attrs: { disable: true },
    languageAlias: { vcl: 'nginx' },
    config(markdown) {
      rewriteLinks(markdown, sourceUrl);
      keepCodeLiteral(markdown);
      resolveImageTags(markdown);
    },
  },
  themeConfig: {
    sidebar: sidebarOf(fs.readFileSync(inRepository('docs/README.md'), 'utf8')),
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          // A key such as `part_target` is one word.
          options: { tokenize: (text) => text.match(/[\p{L}\p{N}_]+/gu) ?? [] },
          searchOptions: { combineWith: 'AND' },
        },
      },
    },
  },
  vite: {
    // The pages lie above `node_modules`, so they would not find Vue.
    resolve: { alias: { vue: inRepository('docs/site/node_modules/vue') } },
    // In kB. The search index is one chunk, which a page loads only when its reader searches.
    build: { chunkSizeWarningLimit: 2000 },
  },
});
