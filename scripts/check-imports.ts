// Checks the import rules of docs/architecture.md: which folder may import which, and that pure folders use no clock,
// randomness, timers or I/O. Prints every violation with what to do instead.
import { readdirSync, readFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";

const root = resolve(import.meta.dirname, "..");

/** What each folder may import besides itself. For a file in several of these folders, the longest path applies. */
const ALLOWED: Readonly<Record<string, readonly string[]>> = {
  base: [],
  "proto/gen": [],
  "proto/versions.ts": ["proto/versions.json"],
  "proto/model": ["base", "proto/gen"],
  "proto/rpc": ["base", "proto/gen", "proto/versions.ts"],
  "proto/node-view": ["proto/gen", "net/model"],
  "net/model": ["base"],
  "net/ipam": ["base", "net/model"],
  "net/codec": ["base", "net/model"],
  "net/dhcp": ["base", "net/model", "net/codec"],
  "net/plan": ["base", "net/model"],
  "net/kernel": ["base", "net/model", "net/codec"],
  "net/firewall": ["base", "net/model", "net/codec", "net/kernel", "net/dhcp/frame.ts"],
  "net/exec": ["base", "net/model", "net/plan", "net/codec", "net/kernel", "net/firewall"],
  "net/dns": ["base", "net/model", "net/kernel"],
  "net/flows": ["base", "net/model", "net/codec", "net/kernel"],
  "net/probe": ["base", "net/codec", "net/kernel", "net/dns"],
  specs: ["base", "proto/gen", "net/model", "net/ipam"],
  client: ["base", "proto", "specs"],
  "diagnosis/findings": ["base", "proto/gen", "diagnosis/records"],
  "diagnosis/records": ["base", "proto/gen", "net/model", "specs", "diagnosis/findings"],
  diagnosis: ["base", "proto", "net/model", "specs", "client"],
  "control-plane/log": ["base"],
  "control-plane/raft": ["base"],
  "control-plane/raft-host": ["base", "proto", "control-plane/raft", "control-plane/log"],
  "control-plane/reports": ["base", "proto/gen", "net/model", "net/ipam", "specs"],
  "control-plane/state": ["base", "proto/gen"],
  "control-plane/allocator": [
    "base",
    "proto/gen",
    "proto/versions.ts",
    "net/model",
    "net/ipam",
    "specs",
    "control-plane/state",
    "control-plane/reports",
  ],
  "control-plane/scheduler": ["base", "proto/gen", "net/model", "specs", "control-plane/state"],
  "control-plane": ["base", "proto", "net/model", "net/ipam", "specs", "control-plane", "client", "diagnosis"],
  "engine-api/translate": ["base", "proto/gen", "net/model", "specs", "engine-api/http/query.ts"],
  "engine-api": ["client", "base", "proto", "net/model", "specs"],
  "node-agent/task": ["base", "proto/gen", "proto/node-view", "specs"],
  "node-agent/membership/state": ["base", "proto/gen"],
  "node-agent": ["client", "base", "proto", "net", "specs", "node-agent", "engine-api/serve.ts"],
  "dashboard/model": ["base", "diagnosis/findings", "diagnosis/records"],
  "dashboard/page": ["diagnosis/findings", "diagnosis/records", "dashboard/model"],
  "dashboard/server": ["base", "proto", "net/model", "specs", "client", "diagnosis", "dashboard/model"],
  tsctl: [
    "base",
    "proto",
    "net/model/driver-options.ts",
    "net/model/drivers.ts",
    "specs",
    "control-plane/reports",
    "control-plane/backup",
    "engine-api/translate",
    "client",
    "diagnosis",
    "dashboard/server",
  ],
  "test-cluster": [
    "client",
    "diagnosis",
    "engine-api",
    "base",
    "proto",
    "net",
    "specs",
    "control-plane",
    "node-agent",
    "tsctl",
    "test-cluster",
  ],
  bench: [
    "client",
    "diagnosis",
    "engine-api",
    "base",
    "proto",
    "net",
    "specs",
    "control-plane",
    "node-agent",
    "dashboard",
    "tsctl",
    "test-cluster",
  ],
  // The page of limits imports the constants that enforce them.
  "scripts/reference/limits.ts": [
    "client",
    "diagnosis",
    "base",
    "proto",
    "net",
    "specs",
    "control-plane",
    "node-agent",
    "engine-api",
    "dashboard",
    "tsctl",
  ],
  scripts: [
    "diagnosis",
    "test-cluster/runner/results.ts",
    "base",
    "proto",
    "specs",
    "tsctl",
    "node-agent/config.ts",
    "control-plane/events/kinds.ts",
    "control-plane/event-bus/cloud-event.ts",
    "control-plane/event-bus/sample-sources.ts",
    "node-agent/metrics/definitions.ts",
    "control-plane/metrics/definitions.ts",
  ],
};

/** Folders whose code must not have side effects. */
const PURE = [
  "base",
  "proto/model",
  "net/model",
  "net/ipam",
  "net/plan",
  "net/codec",
  "net/dhcp",
  "specs",
  "control-plane/raft",
  "control-plane/reports",
  "control-plane/state",
  "control-plane/allocator",
  "control-plane/scheduler",
  "control-plane/orchestrator",
  "control-plane/operations",
  "control-plane/events",
  "control-plane/node-view",
  "engine-api/translate",
  "node-agent/task",
  "node-agent/membership/state",
  "dashboard/model",
  "diagnosis/findings",
  "diagnosis/records",
];
const IMPURE_BELOW_PURE = ["base/linux", "base/node", "base/queue.ts"];

/** What pure code must not use, and the alternative. */
const BANS: readonly [RegExp, string][] = [
  [/from "node:/, "pure code can't import node: modules. Accept the data or an interface as an argument"],
  [/\bDate\.now\(|\bnew Date\(\)|performance\.now\(/, "pure code has no clock. Accept the time as an argument"],
  [/\bMath\.random\(|\brandomBytes\(/, "pure code has no randomness. Accept a Random as an argument (base/random.ts)"],
  [/\bset(Timeout|Interval|Immediate)\(/, "pure code has no timers. Return the time of the next call"],
  [/\bprocess\./, "pure code can't use process. Accept the configuration as an argument"],
];

const within = (path: string, folder: string): boolean => path === folder || path.startsWith(`${folder}/`);

/** The path of an imported source file, relative to the root. Undefined for packages and node: modules. */
const importedPath = (file: string, target: string): string | undefined => {
  if (target.startsWith("#")) return target.slice(1);
  return target.startsWith(".") ? relative(root, resolve(root, file, "..", target)) : undefined;
};

const files = readdirSync(root, { recursive: true, encoding: "utf8" }).filter(
  (f) =>
    /\.tsx?$/.test(f) &&
    !/^(node_modules|dist|build|\.git)\//.test(f) &&
    Object.keys(ALLOWED).some((k) => within(f, k)),
);
if (files.length === 0) {
  console.error(`no source files found in ${root}`);
  process.exit(1);
}

const violations: string[] = [];
for (const file of files) {
  const text = readFileSync(join(root, file), "utf8");
  const isTest = /\.test\.ts$|\/testing\//.test(file);
  const folder = Object.keys(ALLOWED)
    .filter((k) => within(file, k))
    .sort((a, b) => b.length - a.length)[0]!;
  for (const [, target] of text.matchAll(/(?:from|import\() ?"([^"]+)"/g)) {
    if (target === "koffi" && !["base/linux", "net/kernel", "node-agent/runtime"].some((p) => within(file, p)))
      violations.push(
        `${file}: imports koffi. Only base/linux, net/kernel and node-agent/runtime may make system calls`,
      );
    const path = importedPath(file, target!);
    if (path === undefined || isTest || within(path, folder)) continue;
    if (within(path, "proto/model") && folder !== "base") continue;
    if (!ALLOWED[folder]!.some((allowed) => within(path, allowed)))
      violations.push(`${file}: imports ${path}. ${folder} may import only ${ALLOWED[folder]!.join(", ") || "itself"}`);
  }
  if (isTest || !PURE.some((p) => within(file, p)) || IMPURE_BELOW_PURE.some((p) => within(file, p))) continue;
  const code = text.replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, "");
  for (const [pattern, reason] of BANS) {
    const found = pattern.exec(code);
    if (found) violations.push(`${file}: ${reason} (found ${found[0]})`);
  }
}
for (const violation of violations) console.error(violation);
if (violations.length > 0) process.exit(1);
console.log(`import rules: ${files.length} files, no violations`);
