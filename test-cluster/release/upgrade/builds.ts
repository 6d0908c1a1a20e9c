// Builds earlier commits of tswarm. Each stays in build/commits, so that it is built only once.
import { existsSync, globSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export type Build = {
  readonly name: string;
  /** The folder that contains `bin/`. */
  readonly root: string;
};

/** The commit that defines format 2. */
export const FORMAT_2 = "b30b4d39";
/** The released commit of format 3. */
export const FORMAT_3 = "57c607c2";
/** The commit of 0.3.0, which has format 3 too. */
export const RELEASE_0_3 = "88d3740b";

/** The commit of 0.4.0, the only release whose nodes work together with those of the working tree. */
export const RELEASE_0_4 = "c957b8e4";

export const WORKING_TREE: Build = { name: "the working tree", root: ROOT };

const resolveCommit = (commit: string): string => {
  try {
    const revision = `${commit}^{commit}`;
    return run("git", ["-C", ROOT, "rev-parse", "--short=8", "--verify", "--end-of-options", revision]).trim();
  } catch {
    throw new Error(
      `invalid commit "${commit}": this repository has no such commit. A shallow clone needs its history`,
    );
  }
};

/** Whether the commit is `ancestor` or one of its descendants. */
export const descendsFrom = (commit: string, ancestor: string): boolean =>
  run("git", ["-C", ROOT, "rev-list", "--count", `${commit}..${ancestor}`]).trim() === "0";

const readManifest = (dir: string) => JSON.parse(readFileSync(join(dir, "package.json"), "utf8"));

/** Whether the working tree has installed the packages that the bundles of `root` are made of, in the same versions. */
const canSharePackages = (root: string): boolean => {
  const { dependencies, devDependencies } = readManifest(root);
  return Object.entries({ ...dependencies, esbuild: devDependencies.esbuild }).every(([name, version]) => {
    const installed = join(ROOT, "node_modules", name);
    return existsSync(installed) && readManifest(installed).version === version;
  });
};

export const buildCommit = (commit: string): Build => {
  const name = resolveCommit(commit);
  const root = join(ROOT, "build/commits", name);
  const stamp = join(root, "dist/.built");
  if (existsSync(stamp)) return { name, root };

  rmSync(root, { recursive: true, force: true });
  // A clone, because builds read their version from git. It shares the objects of this repository.
  mkdirSync(root, { recursive: true });
  run("git", ["clone", "--quiet", "--shared", "--no-checkout", ROOT, root]);
  run("git", ["-C", root, "checkout", "--quiet", "--detach", name]);
  if (canSharePackages(root)) symlinkSync(join(ROOT, "node_modules"), join(root, "node_modules"));
  else run("npm", ["ci", "--no-audit", "--no-fund", "--loglevel=error"], { cwd: root });
  // Not `make build`, which would run `npm ci` in the shared packages.
  const [node] = globSync(join(root, "node_modules/node*/bin/node"));
  run(node!, ["scripts/build.ts"], { cwd: root });
  writeFileSync(stamp, "");
  return { name, root };
};
