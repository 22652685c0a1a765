// Bundles the library into the folder that is named. The exported classes and most methods keep their names.
import fs from 'node:fs';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import { build, transform } from 'esbuild';
import { minify } from 'terser';

const EXPORTED_CLASSES = [
  'HeadwaterPlayer',
  'HeadwaterPublisher',
  'Player',
  'PlayerError',
  'Publisher',
  'PublisherError',
  'Room',
];

/** The modules that export only style sheets, which are minified too. */
const styles = {
  name: 'styles',
  setup(bundler) {
    bundler.onLoad({ filter: /[/-]style\.js$/ }, async ({ path }) => {
      const sheets = Object.entries(await import(path)).map(async ([name, css]) => {
        const { code } = await transform(css, { loader: 'css', minify: true });
        return `export const ${name} = ${JSON.stringify(code)};`;
      });
      return { contents: (await Promise.all(sheets)).join('\n') };
    });
  },
};

const { outputFiles } = await build({
  entryPoints: ['headwater', 'sports', 'vendors', 'publisher'].map((name) => `origin/web/sdk/${name}.js`),
  external: ['./sports.js', './vendors.js'],
  outdir: process.argv[2],
  bundle: true,
  format: 'esm',
  charset: 'utf8',
  target: ['safari16', 'chrome111', 'firefox121'],
  minifySyntax: true,
  minifyWhitespace: true,
  logLevel: 'warning',
  write: false,
  plugins: [styles],
});

// terser shortens the names: its own compress better than esbuild's. So do statements that no comma joins.
// Arrows are safe, since the library calls no plain function with `new`.
const compress = { passes: 3, sequences: false, unsafe_arrows: true };
// No public member begins with one of these verbs, and terser leaves the browser's own alone. `sports.js` uses some of
// the main script's, so the bundles share their new names.
const properties = { regex: /^(after|follow|has|is|note|take|watch)[A-Z]/ };
const nameCache = {};
const mangle = { reserved: EXPORTED_CLASSES, properties };
const format = { preamble: '// Headwater. MIT OR Apache-2.0. Generated.' };
fs.mkdirSync(process.argv[2], { recursive: true });
for (const { path, text } of outputFiles) {
  const { code } = await minify(text, { module: true, ecma: 2020, compress, mangle, format, nameCache });
  // Each bundle has its own variables.
  delete nameCache.vars;
  fs.writeFileSync(path, `${code}\n`);
}

// Another version of Brotli may write other bytes, so a committed copy of the same script is kept.
const COMMITTED = 'origin/web/dist/headwater.js.br';
const script = fs.readFileSync(`${process.argv[2]}/headwater.js`);
const committed = fs.existsSync(COMMITTED) ? fs.readFileSync(COMMITTED) : null;
const isCurrent = committed !== null && brotliDecompressSync(committed).equals(script);
fs.writeFileSync(`${process.argv[2]}/headwater.js.br`, isCurrent ? committed : brotliCompressSync(script));
