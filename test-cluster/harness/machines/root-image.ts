// Builds what a VM boots: Debian's kernel, a small initrd and a read-only root disk. The files are built on first use
// with mmdebstrap and cached in build/vm/<hash of the build's sources>/. Packages are unpacked but not configured, so
// no maintainer scripts run.
import type { ExecFileSyncOptions } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { buildOnce } from "#test-cluster/harness/images/build-once.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export type BootFiles = { readonly kernel: string; readonly initrd: string; readonly root: string };

const SUITE = "bookworm";
/** The release whose kernel boots. The programs are always those of `SUITE`. */
const KERNEL_SUITE = process.env.TSWARM_TEST_KERNEL || SUITE;
const KERNEL = "linux-image-cloud-amd64";
const projectRoot = resolve(import.meta.dirname, "../../..");
const makefile = readFileSync(join(projectRoot, "Makefile"), "utf8");
/** The packages that `make install` installs on a host, packages that every Debian system has, SSH and the kernel. */
const PACKAGES = [
  .../^PACKAGES := (.+)$/m.exec(makefile)![1]!.split(" "),
  // For the tests of port 53 in containers.
  "socat",
  ...[
    "dash",
    "coreutils",
    "perl-base",
    "findutils",
    "grep",
    "sed",
    "mawk",
    "mount",
    "libstdc++6",
    "libatomic1",
    "kmod",
  ],
  ...["bash", "libc-bin", "apparmor", "openssh-server", "wireguard-tools", KERNEL],
];
/** The modules needed to mount the root disk. They are loaded in this order, after their dependencies. */
const EARLY_MODULES = ["virtio_pci", "virtio_blk", "erofs", "overlay"];
const EMPTY_FOLDERS = ["proc", "sys", "dev", "run", "tmp", "root"];

const PASSWD = `root:x:0:0:root:/root:/bin/sh
sshd:x:100:65534::/run/sshd:/bin/false
haproxy:x:101:101::/var/lib/haproxy:/bin/false
nobody:x:65534:65534::/:/bin/false
`;

const guest = join(import.meta.dirname, "guest");
export const bootFilesFolder = join(projectRoot, KERNEL_SUITE === SUITE ? "build/vm" : `build/vm-${KERNEL_SUITE}`);
const sources = [import.meta.filename, ...readdirSync(guest).map((name) => join(guest, name))];
const key = createHash("sha256")
  .update(Buffer.concat(sources.map((path) => readFileSync(path))))
  .update(PACKAGES.join())
  .digest("hex")
  .slice(0, 16);

/**
 * Builds the files if they are not cached. The first build needs root, mmdebstrap, erofs-utils, busybox and a Debian
 * mirror.
 */
export const ensureBootFiles = (): BootFiles => {
  const files = (dir: string): BootFiles => ({
    kernel: join(dir, "vmlinuz"),
    initrd: join(dir, "initrd"),
    root: join(dir, "root.erofs"),
  });
  const dir = join(bootFilesFolder, key);
  buildOnce(dir, (unfinished) => build(files(unfinished), unfinished));
  // Remove older builds, but keep names with a dot: they are unfinished builds of other processes.
  for (const name of readdirSync(bootFilesFolder))
    if (name !== key && !name.includes(".")) rmSync(join(bootFilesFolder, name), { recursive: true, force: true });
  return files(dir);
};

/** Unpacks packages and their dependencies into the new folder `root`. */
export const unpackDebian = (root: string, packages: readonly string[], architecture: string): void => {
  const options = ["--quiet", "--mode=root", "--variant=extract", "--hook-dir=/usr/share/mmdebstrap/hooks/merged-usr"];
  run("mmdebstrap", [...options, `--architectures=${architecture}`, `--include=${packages.join(",")}`, SUITE, root]);
  for (const name of EMPTY_FOLDERS) mkdirSync(join(root, name), { recursive: true });
  for (const name of ["usr/share/doc", "usr/share/man", "usr/share/locale"])
    rmSync(join(root, name), { recursive: true, force: true });
};

const replaceKernel = (root: string, scratch: string): void => {
  run("mmdebstrap", ["--quiet", "--mode=root", "--variant=extract", `--include=${KERNEL}`, KERNEL_SUITE, scratch]);
  for (const folder of ["boot", "usr/lib/modules"]) {
    rmSync(join(root, folder), { recursive: true });
    renameSync(join(scratch, folder), join(root, folder));
  }
  rmSync(scratch, { recursive: true });
};

const build = ({ kernel, initrd, root: disk }: BootFiles, dir: string): void => {
  const root = join(dir, "root");
  unpackDebian(root, PACKAGES, "amd64");
  if (KERNEL_SUITE !== SUITE) replaceKernel(root, join(dir, "kernel"));
  // The scripts of packages have not run.
  symlinkSync("mawk", join(root, "usr/bin/awk"));
  cpSync(guest, join(root, "guest"), { recursive: true });
  writeFileSync(join(root, "etc/passwd"), PASSWD);
  writeFileSync(join(root, "etc/shadow"), "root::20000::::::\n");
  writeFileSync(join(root, "etc/group"), "root:x:0:\ntty:x:5:\nhaproxy:x:101:\nnogroup:x:65534:\n");
  run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(root, "etc/ssh/host_key")]);
  const version = readdirSync(join(root, "lib/modules"))[0]!;
  packInitrd(root, join(dir, "early"), initrd);
  renameSync(join(root, `boot/vmlinuz-${version}`), kernel);
  run("mkfs.erofs", ["--quiet", disk, root]);
  for (const name of [root, join(dir, "early")]) rmSync(name, { recursive: true });
};

/** Indexes the kernel's modules in `root`, and writes the initrd that mounts it. `dir` is for temporary files. */
export const packInitrd = (root: string, dir: string, initrd: string): void => {
  const version = readdirSync(join(root, "lib/modules"))[0]!;
  // The programs in `root` may be for another architecture.
  const kmod = (name: string, ...args: readonly string[]): string =>
    run(join(unpackPackage("kmod"), "bin/kmod"), args, { argv0: name } as ExecFileSyncOptions);
  kmod("depmod", "--basedir", root, version);
  for (const name of ["bin", "dev", "lower", "rw", "root", "modules"]) mkdirSync(join(dir, name), { recursive: true });
  cpSync(join(root, "bin/busybox"), join(dir, "bin/busybox"));
  cpSync(join(guest, "initrd.sh"), join(dir, "init"));
  const wanted = EARLY_MODULES.flatMap((module) =>
    kmod("modprobe", "--dirname", root, "--set-version", version, "--show-depends", module)
      .matchAll(/^insmod (\S+)/gm)
      .toArray(),
  ).map((match) => match[1]!);
  for (const [i, path] of [...new Set(wanted)].entries())
    cpSync(path, join(dir, "modules", `${String(i).padStart(2, "0")}.ko`));
  run("sh", ["-c", `chmod 755 "$1/init"; cd "$1" && find . | busybox cpio -o -H newc >"$2"`, "sh", dir, initrd]);
};
