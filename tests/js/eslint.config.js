// ESLint's recommended rules. The type checker finds undefined names, and knows the browser's.
const { configs } = require("../.cache/js/node_modules/@eslint/js");

module.exports = [{ rules: { ...configs.recommended.rules, "no-undef": "off" } }];
