// The patterns are relative to the root of the repository, where bin/dashboard runs ESLint.
import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["**/static/vendor/"] },
  js.configs.recommended,
  { rules: { "no-eval": "error", "no-var": "error", "prefer-const": "error" } },
  { ignores: ["tools/**"], languageOptions: { globals: globals.browser } },
  { files: ["tools/**/*.js"], languageOptions: { globals: globals.node } },
  {
    files: ["tests/integration/stacks/projects/nextjs/**/*.js"],
    languageOptions: { globals: globals.node, parserOptions: { ecmaFeatures: { jsx: true } } },
    // ESLint does not see that JSX uses a component.
    rules: { "no-unused-vars": ["error", { varsIgnorePattern: "^[A-Z]" }] },
  },
];
