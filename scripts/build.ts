// Bundles tsctl and the processes of a node into dist/.
//
// tsctl becomes one CommonJS file, whose modules only run when they are needed, and a small entry file that enables
// V8's compile cache first. This makes it start fast. The bundles of a node's processes start faster than the sources
// and need less memory: they load neither the type stripper nor a module record for each source file.
//
// With --for-npm, it needs neither Linux nor a C compiler.
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { build } from "esbuild";
import { versionOf } from "#base/version.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { InfoResponse, NodeLocalDefinition } from "#proto/gen/node.ts";
import { Node } from "#proto/gen/types.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";
import { ALL_ARCHITECTURES, OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";
import { stageDebian } from "./deb/stage.ts";
import { compileHelpers, hasCompiler } from "./helpers.ts";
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
  target: "node24",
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
  // Written to a temporary name and then renamed, because the old file may be in use.
  outfile: "dist/tsctl-main.cjs.new",
  format: "cjs",
  // commander imports node:child_process for subcommands that are programs. Loading it takes 4 ms at every start.
  alias: { "node:child_process": "./scripts/no-child-process.cjs" },
  // Only loaded to create a certificate.
  external: ["@peculiar/x509", "reflect-metadata"],
});
escapeToAscii(join(dist, "tsctl-main.cjs.new"));
renameSync(join(dist, "tsctl-main.cjs.new"), join(dist, "tsctl-main.cjs"));

writeFileSync(
  join(dist, "tsctl.cjs"),
  `const path = require("node:path");
require("node:module").enableCompileCache(path.join(__dirname, ".cache"));
require("./tsctl-main.cjs");
`,
);

// The processes start each other by the paths of their source files. A package.json maps these to the bundles.
const PROCESSES = {
  agent: "node-agent/main.ts",
  manager: "control-plane/manager/main.ts",
  recovery: "control-plane/recovery/main.ts",
  floating: "node-agent/floating/worker.ts",
  networking: "net/exec/worker.ts",
  x509: "base/node/x509-worker.ts",
  acme: "control-plane/certificates/acme/worker.ts",
  layers: "node-agent/images/layers/layer-worker.ts",
};
rmSync(join(dist, "node.new"), { recursive: true, force: true });
await build({
  ...common,
  entryPoints: PROCESSES,
  outdir: "dist/node.new",
  outExtension: { ".js": ".mjs" },
  format: "esm",
  external: notBundled,
  banner: { js: 'import{createRequire}from"node:module";const require=createRequire(import.meta.url);' },
});
for (const name of Object.keys(PROCESSES)) escapeToAscii(join(dist, `node.new/${name}.mjs`));
const C_PROGRAMS = { enter: "node-agent/runtime/enter", remount: "node-agent/runtime/remount" };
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
  legalComments: "none",
  logLevel: "warning",
  external: ["fonts/*"],
});
for (const name of ["index.html", "fonts"])
  cpSync(join(root, "dashboard/page", name), join(dist, "dashboard", name), { recursive: true });

await stageDebian(root, { version, time: commit?.time ?? 0, notBundled });

// Fill the compile cache. It keeps the functions that the first run has compiled, so run a typical command: a list,
// with a fake server that has one node. Run it with bin/tsctl, because a cache is only valid for the same V8 flags.
const primeCache = async (): Promise<void> => {
  rmSync(join(dist, ".cache"), { recursive: true, force: true });
  const socket = join(dist, "prime.sock");
  const server = new Server();
  const node = Node.fromPartial({ id: "0".repeat(25), spec: { role: 2, availability: 1 }, status: { state: 2 } });
  addService(server, ControlDefinition, {
    listNodes: async () => ({ nodes: [{ node, reachability: "reachable", leader: true }] }),
  } as unknown as Handlers<ControlDefinition>);
  addService(server, NodeLocalDefinition, {
    info: async () => InfoResponse.fromPartial({ nodeId: node.id }),
  } as unknown as Handlers<NodeLocalDefinition>);
  rmSync(socket, { force: true });
  await promisify(server.bindAsync.bind(server))(`unix:${socket}`, ServerCredentials.createInsecure());
  try {
    await promisify(execFile)(join(root, "bin/tsctl"), ["--host", `unix:${socket}`, "node", "ls"]);
  } finally {
    server.forceShutdown();
    rmSync(socket, { force: true });
  }
};
// npm packs no cache.
if (!isForNpm) await primeCache();

writeFileSync(join(dist, "version"), `${version}\n`);
