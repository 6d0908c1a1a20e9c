// Plugins of esbuild that keep a process from loading code which it imports, but does not use.
import { createRequire, isBuiltin } from "node:module";
import type { Plugin } from "esbuild";

const require = createRequire(import.meta.url);

/** Makes import statements of some modules refer to generated ones, which must have the same exports. */
const replaceImports = (
  name: string,
  isReplaced: (id: string) => boolean,
  linesOf: (id: string, exported: readonly string[]) => string[],
): Plugin => ({
  name,
  setup(build) {
    build.onResolve({ filter: /^[a-z@]/ }, ({ path, kind }) =>
      kind === "import-statement" && isReplaced(path) ? { path, namespace: name } : undefined,
    );
    build.onLoad({ filter: /./, namespace: name }, ({ path }) => ({
      contents: linesOf(path, Object.keys(require(path))).join("\n"),
      resolveDir: import.meta.dirname,
    }));
  },
});

/**
 * When an ES module imports one of Node's own modules, Node.js reads all its exports, including those that it otherwise loads
 * on first use. For node:http that is the whole client of `fetch`. With this plugin, a bundle reads only those that it uses.
 */
export const lazyBuiltins: Plugin = replaceImports("builtin", isBuiltin, (id, exported) => [
  `const loadBuiltin = () => process.getBuiltinModule("${id}");`,
  "const builtinExport = (name) => loadBuiltin()[name];",
  "export default /* @__PURE__ */ loadBuiltin();",
  ...exported.map((name) => `export const ${name} = /* @__PURE__ */ builtinExport("${name}");`),
]);

/** Runs each of these CommonJS packages when one of its named exports is first read. Unlike `import()`, this is synchronous. */
export const lazyPackages = (...packages: string[]): Plugin =>
  replaceImports(
    "lazy",
    (id) => packages.includes(id),
    (id, exported) => [
      `for (const name of ${JSON.stringify(exported)})`,
      `  Object.defineProperty(exports, name, { enumerable: true, get: () => require("${id}")[name] });`,
    ],
  );
