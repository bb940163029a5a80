// ESLint's settings. `cargo xtask lint` names the files, and sets NODE_PATH to the installed packages.

import { createRequire } from 'node:module';

// Unlike `require`, `import` ignores NODE_PATH.
const require = createRequire(import.meta.url);
const js = require('@eslint/js');
const globals = require('globals');

// `ScriptFile::runtime` in xtask/src/lint/selection.rs has the same rule.
const BROWSER_FILES = ['**/web/**', 'xtask/manual/*.js'];

export default [
  // By default, ESLint skips scripts without a suffix.
  { files: [() => true], ...js.configs.recommended },
  { files: BROWSER_FILES, languageOptions: { globals: globals.browser } },
  { ignores: BROWSER_FILES, languageOptions: { globals: globals.node } },
  // A test runs in Node.js, and sends some of its functions to a browser.
  { files: ['**/tests/**', '**/*.test.*'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
