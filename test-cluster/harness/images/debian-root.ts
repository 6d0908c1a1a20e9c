// Unpacks Debian packages and their dependencies into a directory, without installing them on this machine.
import { execFile } from "node:child_process";
import { lstatSync, mkdirSync, readdirSync, readlinkSync, symlinkSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { promisify } from "node:util";
import { ARCHITECTURES, OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";

const run = promisify(execFile);
const LOADERS = { amd64: "/lib64/ld-linux-x86-64.so.2", arm64: "/lib/ld-linux-aarch64.so.1" };
/** The dynamic loader of programs for this machine. */
export const LOADER: string = LOADERS[OWN_ARCHITECTURE!];

/** Downloads and unpacks `packages` into `dir`/root, which it returns. Needs root and a Debian machine with apt. */
export const unpackPackages = async (packages: readonly string[], dir: string): Promise<string> => {
  const root = join(dir, "root");
  const debs = join(dir, "debs");
  for (const path of [debs, ...["bin", "sbin", "lib", "lib64"].map((name) => join(root, "usr", name))]) {
    mkdirSync(path, { recursive: true });
  }
  for (const name of ["bin", "sbin", "lib", "lib64"]) symlinkSync(`usr/${name}`, join(root, name));
  const names = await closure(packages).catch(async () => {
    await run("apt-get", ["update", "-q"]);
    return closure(packages);
  });
  // apt's sandbox user can't write to this directory.
  await run("apt-get", ["download", "-q", "-o", "APT::Sandbox::User=root", ...names], { cwd: debs });
  for (const deb of readdirSync(debs).sort()) {
    await run("sh", [
      "-c",
      'dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink -C "$2"',
      "sh",
      join(debs, deb),
      root,
    ]);
  }
  return root;
};

/** The libraries that a program in the root loads, as paths in the root. Empty for a static program. */
export const librariesOf = async (root: string, program: string): Promise<readonly string[]> => {
  // The loader crashes on static programs with --list, so check with --verify first, as ldd does.
  const dynamic = await run("chroot", [root, LOADER, "--verify", program]).then(
    () => true,
    () => false,
  );
  if (!dynamic) return [];
  const { stdout } = await run("chroot", [root, LOADER, "--list", program]);
  if (/not found/.test(stdout)) throw new Error(`missing libraries for ${program}:\n${stdout}`);
  return [...stdout.matchAll(/(\/\S+) \(0x/g)].map((match) => match[1]!);
};

/** The path of a library in the root, found by its file name. */
export const findLibrary = (root: string, name: string): string => {
  const path = [`/lib/${ARCHITECTURES[OWN_ARCHITECTURE!].triplet}`, dirname(LOADER)]
    .map((dir) => posix.join(dir, name))
    .find((path) => lstatSync(join(root, path), { throwIfNoEntry: false }) !== undefined);
  if (path === undefined) throw new Error(`no package contains the library ${name}`);
  return path;
};

/** Resolves all symlinks in the path relative to the root. The result has no leading slash. */
export const realPathInside = (root: string, path: string, hops = 0): string => {
  let real = "";
  const parts = path.split("/").filter((part) => part !== "");
  for (const [i, part] of parts.entries()) {
    const next = posix.join(real, part);
    if (!lstatSync(join(root, next)).isSymbolicLink()) {
      real = next;
      continue;
    }
    if (hops > 40) throw new Error(`${path}: too many symlinks`);
    const target = readlinkSync(join(root, next));
    return realPathInside(
      root,
      posix.join(target.startsWith("/") ? "" : dirname(next), target, ...parts.slice(i + 1)),
      hops + 1,
    );
  }
  return real;
};

const closure = async (packages: readonly string[]): Promise<readonly string[]> => {
  const without = ["recommends", "suggests", "conflicts", "breaks", "replaces", "enhances"].map(
    (kind) => `--no-${kind}`,
  );
  const { stdout } = await run("apt-cache", ["depends", "--recurse", ...without, ...packages], { maxBuffer: 64 << 20 });
  // Indented lines are dependencies; <…> are virtual packages, which can't be downloaded.
  const names = [...new Set(stdout.split("\n").filter((line) => /^[a-z0-9][^:]*$/.test(line)))].sort();
  const missing = packages.filter((name) => !names.includes(name));
  if (missing.length > 0) throw new Error(`unknown packages: ${missing.join(", ")}`);
  const { stdout: policy } = await run("apt-cache", ["policy", ...names], { maxBuffer: 64 << 20 });
  const candidates = new Set(
    [...policy.matchAll(/^(\S+):\n {2}Installed: .*\n {2}Candidate: (?!\(none\))/gm)].map((m) => m[1]!),
  );
  return names.filter((name) => candidates.has(name));
};
