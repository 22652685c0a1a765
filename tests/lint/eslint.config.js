// ESLint's recommended rules for all JavaScript, and rules against squeezed code. Patterns are relative to the
// repository's root, from which `tests/run` starts ESLint.
import js from '@eslint/js';
import globals from 'globals';

const DESTRUCTURING = ':matches([id.type="ArrayPattern"], AssignmentExpression[left.type="ArrayPattern"])';
const ARRAY_LITERAL_DESTRUCTURING = {
  // An array with a spread, as in `const [first] = [...set]`, is a real list.
  // A true swap may turn the rule off for its line.
  selector: `${DESTRUCTURING} > ArrayExpression:not(:has(> SpreadElement))`,
  message: 'Write one declaration or assignment for each value.',
};

const COMPARISON = 'BinaryExpression[operator=/^([<>]=?|[!=]==?|in|instanceof)$/]';
const BOOLEAN = `:matches(${COMPARISON}, UnaryExpression[operator="!"])`;
const ARITHMETIC = ':matches(BinaryExpression, UnaryExpression, AssignmentExpression)[operator=/^[-+*|&^]=?$/]';

/** Forms that save bytes and cost the reader. The minifier does that job. */
const SQUEEZED_FORMS = [
  ARRAY_LITERAL_DESTRUCTURING,
  {
    selector: 'AssignmentExpression:not(ExpressionStatement > *, ForStatement > .update)',
    message: 'Give the assignment a statement of its own.',
  },
  {
    selector: 'UpdateExpression:not(ExpressionStatement > *, ForStatement > .update)',
    message: 'Give the increment a statement of its own.',
  },
  { selector: 'SequenceExpression', message: 'Write one statement for each step.' },
  {
    selector: `:matches(${ARITHMETIC}, CallExpression[callee.name="Number"]) > ${BOOLEAN}`,
    message: 'Do not calculate with a boolean: use a condition.',
  },
];

export default [
  { ignores: ['**/target/', '**/.temp/', 'tests/out/', 'origin/web/dist/'] },
  js.configs.recommended,
  { linterOptions: { reportUnusedDisableDirectives: 'error' } },
  { rules: { 'no-restricted-syntax': ['error', ARRAY_LITERAL_DESTRUCTURING] } },
  {
    files: ['origin/web/js/**', 'origin/web/sdk/**'],
    rules: {
      'id-denylist': ['error', 'it'],
      'no-nested-ternary': 'error',
      'no-restricted-syntax': ['error', ...SQUEEZED_FORMS],
      'no-unused-expressions': 'error',
      'no-void': 'error',
      'one-var': ['error', 'never'],
    },
  },
  {
    files: ['origin/web/js/**', 'origin/web/sdk/**', 'tests/e2e/players/**'],
    languageOptions: { globals: globals.browser },
  },
  { files: ['examples/**/*.mjs', 'docs/site/**', 'deploy/**'], languageOptions: { globals: globals.nodeBuiltin } },
  {
    // Tests run in Node.js and pass functions to the browser.
    files: ['tests/**/*.mjs'],
    languageOptions: { globals: { ...globals.nodeBuiltin, ...globals.browser } },
  },
];
