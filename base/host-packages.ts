// The Debian packages that a node needs. The package of tswarm depends on them, and the agent names missing ones.
import { naturalOrder } from "#base/text/natural-order.ts";

export type HostPackage = {
  readonly name: string;
  /** The oldest version that has everything the agent uses. */
  readonly minimum?: string;
  /** "always": the agent does not start without it. "features": only some features need it. */
  readonly neededFor: "always" | "features";
};

export const HOST_PACKAGES = [
  // Since 1.5, crun creates a missing working directory.
  { name: "crun", minimum: "1.5", neededFor: "always" },
  // For --full-attach.
  { name: "conmon", minimum: "2.0.24", neededFor: "always" },
  { name: "libnftables1", neededFor: "always" },
  { name: "mount", neededFor: "features" },
  { name: "nftables", neededFor: "features" },
  // The init process of `--init`.
  { name: "tini", neededFor: "features" },
  // It transfers images. The version is for --preserve-digests.
  { name: "skopeo", minimum: "1.6", neededFor: "features" },
  { name: "xz-utils", neededFor: "features" },
  { name: "bzip2", neededFor: "features" },
  { name: "ca-certificates", neededFor: "features" },
  // It compiles the filters of `net capture`.
  { name: "tcpdump", minimum: "4.99", neededFor: "features" },
  // The tools of `tsctl debug`. The package busybox-static provides it too.
  { name: "busybox", neededFor: "features" },
  // The proxy of routes. The agent adds servers while it runs.
  { name: "haproxy", minimum: "2.6", neededFor: "features" },
  // It copies volumes to other nodes. The version is for zstd.
  { name: "rsync", minimum: "3.2", neededFor: "features" },
  // A repository saves the volumes of every node.
  { name: "restic", neededFor: "features" },
  // The second node of a cluster brings tunnels. A kernel without WireGuard also needs wireguard-go, which install.sh adds.
  { name: "wireguard-tools", neededFor: "features" },
] as const satisfies readonly HostPackage[];

export type HostPackageName = (typeof HOST_PACKAGES)[number]["name"];

/** A host needs these too if its installation lacks the agent's C programs for its architecture. */
export const COMPILER_PACKAGES: readonly string[] = ["gcc", "libc6-dev"];

type PackageManager = {
  readonly install: string;
  readonly reinstall: string;
  /** Those that differ from Debian's. */
  readonly names: Readonly<Record<string, string>>;
};

const OTHER_NAMES = { mount: "util-linux", tini: "catatonit", "xz-utils": "xz" } as const;
const RPM_NAMES = { ...OTHER_NAMES, "openssh-client": "openssh-clients" } as const;

/** By their programs. */
export const PACKAGE_MANAGERS = {
  "apt-get": { install: "install", reinstall: "install --reinstall", names: {} },
  dnf: {
    install: "install",
    reinstall: "reinstall",
    names: { ...RPM_NAMES, libnftables1: "nftables", "libc6-dev": "glibc-static" },
  },
  zypper: {
    install: "install",
    reinstall: "install --force",
    names: { ...RPM_NAMES, apparmor: "apparmor-parser", "libc6-dev": "glibc-devel-static" },
  },
  pacman: {
    install: "-S",
    reinstall: "-S",
    names: { ...OTHER_NAMES, libnftables1: "nftables", "libc6-dev": "glibc", "openssh-client": "openssh" },
  },
} as const satisfies Record<string, PackageManager>;

/** @param packages by Debian's names */
export const packageCommand = (
  program: keyof typeof PACKAGE_MANAGERS,
  verb: "install" | "reinstall",
  packages: readonly string[],
): string => {
  const manager: PackageManager = PACKAGE_MANAGERS[program];
  return [program, manager[verb], ...new Set(packages.map((name) => manager.names[name] ?? name))].join(" ");
};

/** The version that a program has printed, if it is below the minimum. Builds from a git checkout may print none. */
export const versionBelow = (minimum: string, printed: string): string | undefined => {
  const version = /^\S+ +version v?(\d+(?:\.\d+)+)/m.exec(printed)?.[1];
  return version !== undefined && naturalOrder(version, minimum) < 0 ? version : undefined;
};
