// ESLint's recommended rules, for the pages and for this folder. It is run from the project's root.

const { configs } = require("@eslint/js");
const { browser, node } = require("globals");

module.exports = [
  configs.recommended,
  { files: ["raft/page/**/*.js", "learn/**/*.js"], languageOptions: { globals: browser } },
  { files: ["behavioral_tests/**/*.js"], languageOptions: { sourceType: "commonjs", globals: { ...browser, ...node } } },
];
