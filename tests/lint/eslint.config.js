// ESLint's recommended rules for all JavaScript. Patterns are relative to the repository's root,
// from which `tests/run` starts ESLint.
import js from '@eslint/js';
import globals from 'globals';

export default [
  { ignores: ['**/target/', '**/.temp/', 'tests/out/', 'origin/web/dist/'] },
  js.configs.recommended,
  { linterOptions: { reportUnusedDisableDirectives: 'error' } },
  {
    files: ['origin/web/js/**', 'origin/web/sdk/**', 'tests/e2e/players/**'],
    languageOptions: { globals: globals.browser },
  },
  { files: ['examples/**/*.mjs', 'docs/site/**'], languageOptions: { globals: globals.nodeBuiltin } },
  {
    // Tests run in Node.js and pass functions to the browser.
    files: ['tests/**/*.mjs'],
    languageOptions: { globals: { ...globals.nodeBuiltin, ...globals.browser } },
  },
];
