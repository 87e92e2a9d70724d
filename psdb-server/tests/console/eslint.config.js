// The lints of the console, the package and their tests. Paths begin at the root of the repository.

import js from "@eslint/js";
import globals from "globals";

const MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML"];
const NEEDS_TLS = ["randomUUID", "subtle", "clipboard"];

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: { eqeqeq: "error", "no-eval": "error", "no-var": "error", "prefer-const": "error" },
  },
  {
    files: ["psdb-server/console/*.js"],
    rules: {
      "no-console": "error",
      "no-restricted-properties": [
        "error",
        ...MARKUP.map((property) => ({ property, message: "Build elements with dom.js." })),
        ...NEEDS_TLS.map((property) => ({ property, message: "A page without TLS lacks it." })),
      ],
    },
  },
  {
    files: ["psdb-server/tests/console/*.js", "psdb-js/tests/*.js"],
    languageOptions: { globals: globals.node },
  },
];
