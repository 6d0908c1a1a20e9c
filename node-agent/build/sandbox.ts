// buildah runs as root, and takes paths from the Dockerfile and from base images: names of volumes, ids of caches, sources of mounts,
// and archives as images. Some versions follow them anywhere. So it gets a root folder of its own, with the node's programs, its
// store, and the files of one build. The node's other files, and the contexts, secrets and SSH agents of other builds, are not there.
import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { PROGRAM_ENV } from "#base/linux/spawn.ts";
import { fstabLine } from "#node-agent/storage/volumes/filesystem.ts";
import type { BuildStore } from "./build-store.ts";
import { CACHE_FOLDERS, type Workspace } from "./workspaces.ts";

/** Paths in the sandbox. `storage` is a link to buildah's store. */
export const INSIDE = {
  context: "/context",
  tmp: "/tmp",
  runtime: "/runtime",
  storage: "/storage",
  netns: "/netns",
} as const;

/** Most systems have links to /usr here. */
export const PROGRAMS = ["/usr", "/bin", "/sbin", "/lib", "/lib64"];

/** What programs need to start, to resolve names and to verify servers. The rest of /etc may have keys and passwords. */
const SETTINGS = {
  files: [
    ...["ld.so.cache", "passwd", "group", "nsswitch.conf", "hosts", "resolv.conf"],
    ...["containers/containers.conf", "containers/policy.json", "containers/seccomp.json"],
  ],
  folders: ["alternatives", "ssl/certs", "ca-certificates", "pki/ca-trust", "pki/tls/certs"],
};

const DEVICES = ["null", "zero", "full", "random", "urandom", "tty"].map((name) => `/dev/${name}`);

/** When buildah is killed or the agent ends, the kernel ends all programs of the build. */
const IN_OWN_NAMESPACES = [
  ...["setpriv", "--pdeathsig", "KILL"],
  ...["unshare", "--pid", "--mount", "--fork", "--kill-child"],
];

/**
 * A shell script. Its arguments are the root folder and a command. Builds must not inherit the agent's protection from the
 * kernel's OOM killer. An agent that has none may be unable to lower the score.
 */
const ENTER = `set -e
echo 0 2>/dev/null >/proc/self/oom_score_adj || true
mount --no-mtab --all --fstab "$1/fstab"
cd "$1"
pivot_root . .
umount --no-mtab --no-canonicalize --lazy .
cd /
shift
exec "$@"`;

/** A part of the runtime's shell script. crun must write to these. It has a mount namespace of its own, so buildah still can't. */
export const UNLOCK_KERNEL_FILES = `
mount --no-mtab -o remount,rw /proc || exit 1
for point in $(awk 'index($2, "/sys/fs/cgroup") == 1 { print $2 }' /proc/self/mounts); do
  mount --no-mtab -o remount,bind,rw "$point" || exit 1
done`;

type Mount = { readonly source: string; readonly target: string; readonly options: string; readonly type?: string };

const shared = (path: string, options = "bind"): Mount => ({ source: path, target: path, options });

const lineOf = (root: string, { source, target, options, type = "none" }: Mount): string =>
  `${fstabLine(join(root, target), { type, device: source, o: `${options},X-mount.mkdir` })}\n`;

const cgroupMounts = (): string[] =>
  readFileSync("/proc/self/mounts", "utf8").match(/(?<= )\/sys\/fs\/cgroup\S*/g) ?? [];

/**
 * Creates the files of the root folder, and returns the mounts for the rest of the system. All are read-only, because a Dockerfile
 * can make buildah create folders and change owners anywhere.
 */
const createSystem = (root: string): Mount[] => {
  const placeOf = (path: string): string => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    return join(root, path);
  };
  const inEtc = (names: readonly string[]): string[] => names.map((name) => `/etc/${name}`).filter(existsSync);
  const programs = PROGRAMS.filter(existsSync);
  const links = programs.filter((path) => lstatSync(path).isSymbolicLink());
  for (const path of links) symlinkSync(readlinkSync(path), placeOf(path));
  for (const path of inEtc(SETTINGS.files)) copyFileSync(path, placeOf(path));
  for (const path of DEVICES) writeFileSync(placeOf(path), "");
  const folders = [...programs.filter((path) => !links.includes(path)), ...inEtc(SETTINGS.folders)];
  return [
    ...folders.map((path) => shared(path, "rbind,ro")),
    ...[...DEVICES, "/sys", ...cgroupMounts()].map((path) => shared(path, "bind,ro")),
    { source: "proc", target: "/proc", type: "proc", options: "ro,nosuid,nodev,noexec" },
  ];
};

export type Sandboxed = { readonly command: readonly string[]; readonly env: readonly string[] };

/**
 * Prepares the sandbox of a build, and returns how to run `program` in it.
 * `netns` is the path of a network namespace, which becomes `INSIDE.netns`.
 * @param runtime the text of the program at `INSIDE.runtime`
 */
export const inSandbox = (
  {
    context,
    work,
    sandbox,
    netns,
    staysInNetns = false,
  }: Pick<Workspace, "context" | "work" | "sandbox"> & {
    readonly netns?: string | undefined;
    /** buildah itself runs there, so neither `ADD URL` nor `RUN --network=host` reaches the node's network. */
    readonly staysInNetns?: boolean;
  },
  store: Pick<BuildStore, "dir" | "runDir" | "tmp" | "helpers">,
  runtime: string,
  program: Sandboxed,
): Sandboxed => {
  const caches = CACHE_FOLDERS.map((name) => ({
    source: join(store.tmp, name),
    target: join(INSIDE.tmp, name),
    options: "bind",
  }));
  // buildah uses /var/tmp for some files, whatever TMPDIR says.
  const temporary = [INSIDE.tmp, "/var/tmp"].map((path) => join(sandbox, path));
  const folders = [...temporary, store.dir, store.runDir, ...caches.map(({ source }) => source)];
  for (const folder of folders) mkdirSync(folder, { recursive: true, mode: 0o700 });
  const mounts = [
    // pivot_root needs a mount.
    { source: sandbox, target: "/", options: "bind" },
    ...createSystem(sandbox),
    ...caches,
    { source: context, target: INSIDE.context, options: "bind" },
    ...[store.dir, store.runDir, work].map((path) => shared(path)),
    shared(store.helpers, "bind,ro"),
  ];
  const root = realpathSync(sandbox);
  if (netns !== undefined) {
    writeFileSync(join(root, INSIDE.netns), "");
    mounts.push({ source: netns, target: INSIDE.netns, options: "bind" });
  }
  const entering = staysInNetns && netns !== undefined ? ["nsenter", `--net=${netns}`] : [];
  if (entering.length > 0) writeFileSync(join(root, "etc/resolv.conf"), "nameserver 127.0.0.11\noptions ndots:0\n");
  writeFileSync(join(root, "fstab"), mounts.map((mount) => lineOf(root, mount)).join(""));
  writeFileSync(join(root, INSIDE.runtime), runtime, { mode: 0o700 });
  symlinkSync(store.dir, join(root, INSIDE.storage));
  // The variables are only for the program. The shell and mount would act on some, and drop others. env(1) sets them from
  // variables with other names, so that they are in no command line.
  const variables = [...program.env, `TMPDIR=${INSIDE.tmp}`];
  const references = variables.map((_, i) => `\${VARIABLE_${i}}`).join(" ");
  return {
    command: [
      ...entering,
      ...IN_OWN_NAMESPACES,
      "sh",
      "-c",
      ENTER,
      "sh",
      root,
      "env",
      "-S",
      `-i -- ${references}`,
      ...program.command,
    ],
    env: [...PROGRAM_ENV, ...variables.map((variable, i) => `VARIABLE_${i}=${variable}`)],
  };
};
