// npm's script "prepare". It builds dist/ for `npm pack`, and for installations from a git URL. It is JavaScript, because
// npm may run it with an old Node.js.
//
// For a git URL, npm clones the repository, runs a second `npm install` in the clone, runs this script, and packs the clone.
// The second npm runs this script too.
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, realpathSync, unlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const { env } = process;

const run = (program, args) => {
  const { status, error } = spawnSync(program, args, { cwd: root, stdio: ["ignore", 2, 2] });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
};

const installPackages = () => {
  const flags = ["--global=false", "--prefix", root, "--include=dev", "--ignore-scripts", "--no-dry-run"];
  run(process.execPath, [env.npm_execpath, "ci", ...flags]);
};

const isRoot = (path) => path !== undefined && existsSync(path) && realpathSync(path) === realpathSync(root);

/**
 * The second npm inherits --global. So it installs no dependencies in the clone. Instead it replaces the folder that the
 * first npm is filling by a link to the clone, which is deleted later. This function repairs both.
 *
 * The folder is still empty, because package.json bundles one small dependency: npm unpacks such a package before all others.
 */
const repairGlobalInstallation = (folder) => {
  unlinkSync(folder);
  mkdirSync(folder);
  installPackages();
};

const build = () => {
  if (!existsSync(join(root, "node_modules/esbuild"))) installPackages();
  const { findNode } = createRequire(import.meta.url)("../bin/find-node.cjs");
  run(findNode(), [join(root, "scripts/build.ts"), "--for-npm"]);
};

const globalModules = process.platform === "win32" ? "node_modules" : "lib/node_modules";
const globalFolder = join(env.npm_config_global_prefix ?? "", globalModules, "tswarm");
const isSecondNpm = env._PACOTE_NO_PREPARE_ !== undefined;
// In a checkout, `make build` builds, and `npm ci` only installs.
const onlyInstalls =
  ["ci", "install"].includes(env.npm_command) &&
  env.npm_config_global !== "true" &&
  isRoot(env.npm_config_local_prefix);

if (isSecondNpm && isRoot(globalFolder)) repairGlobalInstallation(globalFolder);
else if (onlyInstalls) await import("./link-node.mjs");
else build();
