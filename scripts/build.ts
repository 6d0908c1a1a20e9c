// Bundles tsctl and the processes of a node into dist/.
//
// tsctl becomes one CommonJS file, whose modules only run when they are needed, and a small entry file that runs it
// with V8's code cache. This makes it start fast. The bundles of a node's processes start faster than the sources
// and need less memory: they load neither the type stripper nor a module record for each source file.
//
// With --for-npm, it needs neither Linux nor a C compiler.
import { hash } from "node:crypto";
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { build } from "esbuild";
import { versionOf } from "#base/version.ts";
import { ALL_ARCHITECTURES, OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";
import { FREQUENT_COMMANDS } from "#tsctl/frequent-commands.ts";
import { cacheableScript } from "#tsctl/start/code-cache.ts";
import { bundleNode } from "./bundle-node.ts";
import { stageDebian } from "./deb/stage.ts";
import { compileHelpers, hasCompiler } from "./helpers.ts";
import { lazyPackages } from "./lazy-imports.ts";
import { commitOf } from "./version.ts";

const root = resolve(import.meta.dirname, "..");
const dist = join(root, "dist");
mkdirSync(dist, { recursive: true });

const isForNpm = process.argv.includes("--for-npm");
const commit = commitOf(root);
const version = versionOf(commit);
// koffi has native code. The other two are only loaded to create certificates.
const notBundled = ["koffi", "@peculiar/x509", "reflect-metadata"];

const common = {
  define: { BUILD_VERSION: JSON.stringify(version) },
  absWorkingDir: root,
  bundle: true,
  platform: "node",
  target: "node26",
  // Identifiers keep their names, so that stack traces stay readable.
  minifySyntax: true,
  minifyWhitespace: true,
  legalComments: "none",
  logLevel: "warning",
} as const;

// V8 keeps the source in memory, with two bytes for each character unless all are ASCII. esbuild escapes the others, except
// in regular expressions.
const escapeToAscii = (path: string): void => {
  const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  writeFileSync(path, readFileSync(path, "utf8").replace(/[\u0080-\uffff]/g, escaped));
};

await build({
  ...common,
  entryPoints: ["tsctl/main.ts"],
  plugins: [lazyPackages("ip-num")],
  // Written to a temporary name and then renamed, because the old file may be in use.
  outfile: "dist/tsctl-main.cjs.new",
  format: "cjs",
  // A script of node:vm can only use `require`.
  supported: { "dynamic-import": false },
  // commander imports node:child_process for subcommands that are programs. Loading it takes 4 ms at every start.
  alias: { "node:child_process": "./scripts/no-child-process.cjs" },
  // Only loaded to create a certificate.
  external: ["@peculiar/x509", "reflect-metadata"],
});
escapeToAscii(join(dist, "tsctl-main.cjs.new"));
await build({
  ...common,
  define: { FREQUENT_COMMANDS: JSON.stringify(FREQUENT_COMMANDS) },
  entryPoints: ["tsctl/start/main.ts"],
  outfile: "dist/tsctl.cjs.new",
  format: "cjs",
});
const code = readFileSync(join(dist, "tsctl-main.cjs.new"), "utf8");
writeFileSync(join(dist, "tsctl-main.cjs.new"), cacheableScript(code, hash("sha256", code)));
for (const name of ["tsctl-main.cjs", "tsctl.cjs"]) renameSync(join(dist, `${name}.new`), join(dist, name));
// `stageDebian` runs tsctl, which begins a new cache.
rmSync(join(dist, ".cache"), { recursive: true, force: true });

// The processes start each other by the paths of their source files. A package.json maps these to the bundles.
const PROCESSES = {
  agent: "node-agent/main.ts",
  manager: "control-plane/manager/main.ts",
  recovery: "control-plane/manager/recovery/main.ts",
  floating: "node-agent/ingress/floating/worker.ts",
  "dns-stand-in": "node-agent/dns-stand-in.ts",
  networking: "net/exec/worker.ts",
  x509: "base/node/x509-worker.ts",
  acme: "control-plane/controllers/certificates/acme/worker.ts",
  layers: "node-agent/storage/images/layers/layer-worker.ts",
};
rmSync(join(dist, "node.new"), { recursive: true, force: true });
await bundleNode({
  ...common,
  entryPoints: PROCESSES,
  outdir: "dist/node.new",
  outExtension: { ".js": ".mjs" },
  format: "esm",
  external: notBundled,
  banner: { js: 'import{createRequire}from"node:module";const require=createRequire(import.meta.url);' },
});
for (const name of Object.keys(PROCESSES)) escapeToAscii(join(dist, `node.new/${name}.mjs`));
const C_PROGRAMS = {
  enter: "node-agent/containers/runtime/enter",
  keeper: "node-agent/network/dns/keeper",
  remount: "node-agent/containers/runtime/remount",
};
rmSync(join(dist, "helpers"), { recursive: true, force: true });
for (const [name, path] of Object.entries(C_PROGRAMS)) cpSync(join(root, `${path}.c`), join(dist, `helpers/${name}.c`));
for (const architecture of ALL_ARCHITECTURES) {
  const isOwn = architecture === OWN_ARCHITECTURE;
  const isRequired = isOwn && !isForNpm;
  if (!isRequired && !hasCompiler(architecture)) continue;
  try {
    await compileHelpers(root, architecture);
    if (isOwn) cpSync(join(dist, "helpers", architecture), join(dist, "node.new"), { recursive: true });
  } catch (error) {
    if (isRequired) throw error;
    console.error(`Warning: hosts with ${architecture} will need a C compiler. ${(error as Error).message}`);
  }
}
const imports = Object.fromEntries([
  ...Object.entries(PROCESSES).map(([name, path]) => [`#${path}`, `./${name}.mjs`]),
  ...Object.entries(C_PROGRAMS).map(([name, path]) => [`#${path}`, `./${name}`]),
]);
writeFileSync(join(dist, "node.new/package.json"), JSON.stringify({ imports }));
for (const old of ["node", ".agent-cache"]) rmSync(join(dist, old), { recursive: true, force: true });
renameSync(join(dist, "node.new"), join(dist, "node"));

// The page of `tsctl dashboard`.
rmSync(join(dist, "dashboard"), { recursive: true, force: true });
await build({
  absWorkingDir: root,
  bundle: true,
  entryPoints: ["dashboard/page/page.tsx", "dashboard/page/page.css"],
  outdir: "dist/dashboard",
  format: "esm",
  target: ["chrome120", "firefox120", "safari17"],
  jsx: "automatic",
  jsxImportSource: "preact",
  minify: true,
  charset: "utf8",
  legalComments: "none",
  logLevel: "warning",
  external: ["fonts/*"],
});
for (const name of ["index.html", "fonts"])
  cpSync(join(root, "dashboard/page", name), join(dist, "dashboard", name), { recursive: true });

await stageDebian(root, { version, time: commit?.time ?? 0, notBundled });

writeFileSync(join(dist, "version"), `${version}\n`);
