// Bundles the library into the folder that is named. Functions keep their names, so that stack traces can be read.
import fs from 'node:fs';
import { build, transform } from 'esbuild';
import { minify } from 'terser';

/** The modules that export only style sheets, which are minified too. */
const styles = {
  name: 'styles',
  setup(bundler) {
    bundler.onLoad({ filter: /\/style\.js$/ }, async ({ path }) => {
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
  minify: true,
  keepNames: true,
  logLevel: 'warning',
  write: false,
  plugins: [styles],
});

// A second pass by terser saves 3 % after gzip: its names compress better, and it joins more statements.
const format = { preamble: '// Headwater. MIT OR Apache-2.0. Generated.' };
fs.mkdirSync(process.argv[2], { recursive: true });
for (const { path, text } of outputFiles) {
  const { code } = await minify(text, { module: true, ecma: 2020, format });
  fs.writeFileSync(path, `${code}\n`);
}
