// A second checkout in build/verify/tree, in which the long tests run while the developer goes on editing.
// It is a clone that borrows the repository's objects. Unlike `git worktree`, that writes nothing to the repository as root.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readTextIfExists } from "#base/node/files.ts";
import { git } from "#test-cluster/harness/runner/verify/checkout.ts";

export const treeOf = (root: string): string => join(root, "build/verify/tree");

/** What a run writes to build/. The other folders there are downloads and images, whose files never change. */
const NO_CACHE = /^(verify|test-logs|commits|compile-cache|packages|cluster)$|^(cluster|nemesis|batch)-|^packages\./;

const cloneOnce = (root: string): string => {
  const tree = treeOf(root);
  if (existsSync(tree)) return tree;
  const unfinished = `${tree}.new`;
  rmSync(unfinished, { recursive: true, force: true });
  mkdirSync(unfinished, { recursive: true });
  git(root, ["clone", "--quiet", "--shared", "--no-checkout", ".", unfinished]);
  renameSync(unfinished, tree);
  return tree;
};

/** Hard links take no space. Unlike a symbolic link, they also reach a virtual machine, and survive `npm ci`. */
const linkFolder = (from: string, to: string): void => {
  const unfinished = `${to}.linking`;
  rmSync(unfinished, { recursive: true, force: true });
  const copy = (...flags: string[]): void =>
    void execFileSync("cp", ["--archive", "--one-file-system", ...flags, "-T", from, unfinished], { stdio: "pipe" });
  try {
    copy("--link");
  } catch {
    // The folders are on different file systems.
    copy();
  }
  rmSync(to, { recursive: true, force: true });
  renameSync(unfinished, to);
};

/** If the commit needs other packages than the working tree has, `make` installs them later. */
const sharePackages = (root: string, tree: string): void => {
  const read = (dir: string, file: string): string | undefined => readTextIfExists(join(dir, file));
  const installed = "node_modules/.package-lock.json";
  if (read(root, installed) === undefined || read(root, "package-lock.json") !== read(tree, "package-lock.json"))
    return;
  if (read(root, installed) !== read(tree, installed))
    linkFolder(join(root, "node_modules"), join(tree, "node_modules"));
  // A new file, because the link shares its time with the working tree.
  rmSync(join(tree, "node_modules/.installed"), { force: true });
  writeFileSync(join(tree, "node_modules/.installed"), "");
};

const shareCaches = (root: string, tree: string): void => {
  const [from, to] = [join(root, "build"), join(tree, "build")];
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from, { withFileTypes: true }))
    if (entry.isDirectory() && !NO_CACHE.test(entry.name) && !existsSync(join(to, entry.name)))
      linkFolder(join(from, entry.name), join(to, entry.name));
  mkdirSync(join(from, "test-logs"), { recursive: true });
  rmSync(join(to, "test-logs"), { recursive: true, force: true });
  symlinkSync(join(from, "test-logs"), join(to, "test-logs"));
};

/** Returns HEAD, or a commit on top of it with the uncommitted files. Equal files give the same commit, which only the clone has. */
export const commitWorkingTree = (root: string, head: string): string => {
  const tree = cloneOnce(root);
  const date = git(root, ["log", "-1", "--format=%cI", head]);
  const index = join(tree, ".git/index-of-working-tree");
  const env = { GIT_DIR: join(tree, ".git"), GIT_WORK_TREE: root, GIT_INDEX_FILE: index };
  rmSync(`${index}.lock`, { force: true });
  git(root, ["read-tree", head], env);
  git(root, ["add", "--all"], env);
  const files = git(root, ["write-tree"], env);
  if (files === git(root, ["rev-parse", `${head}^{tree}`])) return head;
  const author = ["-c", "user.name=make verify-changed", "-c", "user.email=verify@localhost"];
  const dates = { GIT_AUTHOR_DATE: date, GIT_COMMITTER_DATE: date };
  return git(tree, [...author, "commit-tree", "--no-gpg-sign", "-p", head, "-m", "uncommitted changes", files], dates);
};

/** Checks out the commit, with the packages and caches of the working tree. The caller must be the only user of the tree. */
export const freeze = (root: string, commit: string): string => {
  const tree = cloneOnce(root);
  rmSync(join(tree, ".git/index.lock"), { force: true });
  git(tree, ["checkout", "--quiet", "--force", "--detach", commit]);
  git(tree, ["clean", "--quiet", "--force", "-d"]);
  sharePackages(root, tree);
  shareCaches(root, tree);
  return tree;
};
