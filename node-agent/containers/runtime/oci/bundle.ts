// Converts a ContainerSpec to the config.json of the OCI runtime specification 1.0. Mounts, devices, capabilities and
// the seccomp filter have Docker's defaults. These functions are pure: the caller passes the facts of the host and the
// resolved user.

import { fieldError } from "#base/errors.ts";
import { parseDeviceRule } from "#specs/container/devices.ts";
import { DEFAULT_PATHS } from "#specs/container/system-paths.ts";
import type { ContainerSpec, Limits } from "../runtime.ts";
import { containerCapabilities } from "./capabilities.ts";
import { isAtLeast, ownSeccomp } from "./own-seccomp.ts";
import { defaultSeccomp, type Seccomp, withoutUnfilteredSockets } from "./seccomp.ts";
import type { ResolvedUser } from "./user.ts";

export type HostFacts = {
  readonly arch: "x64" | "arm64";
  /** The release of the kernel, as in `uname -r`. */
  readonly kernel: string;
  /** The capabilities that the agent can give to containers. */
  readonly capabilities: readonly string[];
  /** The agent's own hard limit of open files. Without CAP_SYS_RESOURCE, it can't give more to a container. */
  readonly maxOpenFiles: number;
  /** The lowest oom_score_adj that the agent can give to containers. */
  readonly minOomScoreAdj: number;
  /** The limit of processes for a container that has none of its own. */
  readonly defaultPids: number;
  /** Whether control groups have their own swappiness. Those of version 2 don't. */
  readonly hasSwappiness: boolean;
  /** The parent cgroup of all containers, relative to the root of each hierarchy, without leading or trailing slash. */
  readonly cgroupParent: string;
  /** The path of a statically linked init (tini, catatonit) on the host. Undefined when none is installed. */
  readonly initPath: string | undefined;
};

/** A device node in a container. */
export type OciDevice = {
  path: string;
  type: "b" | "c";
  major: number;
  minor: number;
  fileMode: number;
  uid: number;
  gid: number;
};
/** The devices that a container gets besides those that all containers have. */
export type GrantedDevice = { readonly node: OciDevice; readonly permissions: string };

type OciMount = { destination: string; type: string; source: string; options: string[] };
type CapabilitySets = Record<"bounding" | "effective" | "permitted", string[]>;
export type OciProcess = {
  terminal: boolean;
  consoleSize?: { height: number; width: number };
  user: { uid: number; gid: number; additionalGids: number[] };
  args: string[];
  env: string[];
  cwd: string;
  capabilities: CapabilitySets;
  rlimits: { type: string; soft: unknown; hard: unknown }[];
  oomScoreAdj: number;
  noNewPrivileges: boolean;
  apparmorProfile?: string | undefined;
};
export type OciThrottle = { major: number; minor: number; rate: number };
type OciWeight = { major: number; minor: number; weight: number };
export type OciResources = {
  devices: { allow: boolean; access: string; type?: string; major?: number; minor?: number }[];
  memory?: { limit?: number; swap?: number; swappiness?: number; disableOOMKiller?: boolean };
  cpu?: { quota?: number; period?: number; shares?: number; cpus?: string; mems?: string };
  pids?: { limit: number };
  /** By name, such as "throttleReadBpsDevice". */
  blockIO?: Record<string, (OciThrottle | OciWeight)[]>;
};
type OciIdMapping = { containerID: number; hostID: number; size: number };
export type OciConfig = {
  ociVersion: string;
  hostname?: string;
  root: { path: string; readonly: boolean };
  process: OciProcess;
  mounts: OciMount[];
  /** By name, such as "createContainer". Only CDI devices have hooks. */
  hooks?: Record<string, object[]>;
  annotations: Record<string, string>;
  linux: {
    cgroupsPath: string;
    namespaces: { type: string; path?: string }[];
    uidMappings?: OciIdMapping[];
    gidMappings?: OciIdMapping[];
    devices: OciDevice[];
    resources: OciResources;
    sysctl: Record<string, string>;
    maskedPaths: string[];
    readonlyPaths: string[];
    rootfsPropagation: "rprivate" | "rslave" | "rshared";
    /** Absent for privileged and unconfined containers. */
    seccomp?: Seccomp;
  };
};

const PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/** Where the host's init is mounted in a container. Docker uses the same path. */
export const INIT_TARGET = "/sbin/docker-init";
export const CPU_PERIOD_US = 100_000;
/** Docker's soft and hard limit for open files. */
const OPEN_FILES = 1_048_576;

export const SHARED_MEMORY = "/dev/shm";

const SYSTEM_MOUNTS: readonly OciMount[] = [
  { destination: "/proc", type: "proc", source: "proc", options: ["nosuid", "noexec", "nodev"] },
  {
    destination: "/dev",
    type: "tmpfs",
    source: "tmpfs",
    options: ["nosuid", "strictatime", "mode=755", "size=65536k"],
  },
  {
    destination: "/dev/pts",
    type: "devpts",
    source: "devpts",
    options: ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
  },
  { destination: "/sys", type: "sysfs", source: "sysfs", options: ["nosuid", "noexec", "nodev", "ro"] },
  { destination: "/sys/fs/cgroup", type: "cgroup", source: "cgroup", options: ["nosuid", "noexec", "nodev", "ro"] },
  { destination: "/dev/mqueue", type: "mqueue", source: "mqueue", options: ["nosuid", "noexec", "nodev"] },
  {
    destination: "/dev/shm",
    type: "tmpfs",
    source: "shm",
    options: ["nosuid", "noexec", "nodev", "mode=1777", "size=65536k"],
  },
];

/**
 * A container may create every device node, but only use null, zero, full, random, urandom, tty, ptmx and
 * pseudo-terminals. Numbers: Documentation/admin-guide/devices.txt.
 */
const DEVICE_RULES: OciResources["devices"] = [
  { allow: false, access: "rwm" },
  { allow: true, type: "c", access: "m" },
  { allow: true, type: "b", access: "m" },
  ...[3, 5, 7, 8, 9].map((minor) => ({ allow: true, type: "c", major: 1, minor, access: "rwm" })),
  { allow: true, type: "c", major: 5, minor: 0, access: "rwm" },
  { allow: true, type: "c", major: 5, minor: 2, access: "rwm" },
  { allow: true, type: "c", major: 136, access: "rwm" },
];

/** The first kernel with mount_setattr(2), which crun needs for the option "rro". */
const RECURSIVE_READ_ONLY_KERNEL = "5.12";

const bindOptions = (
  { target, readOnly, propagation, recursive }: ContainerSpec["mounts"][number],
  kernel: string,
): string[] => {
  const access = readOnly ? "ro" : "rw";
  // crun adds up the flags of all options, so "rprivate" would make the bind recursive too.
  if (recursive === "disabled") return ["bind", propagation.replace(/^r/, "") || "private", access];
  const options = ["rbind", propagation || "rprivate", access];
  if (!readOnly || recursive === "writable") return options;
  if (isAtLeast(kernel, RECURSIVE_READ_ONLY_KERNEL)) return [...options, "rro"];
  if (recursive !== "readonly") return options;
  const reason = `Linux ${kernel} can't make the filesystems below ${target} read-only`;
  const remedy = `Use Linux ${RECURSIVE_READ_ONLY_KERNEL} or later, or bind-recursive=disabled`;
  throw fieldError("unsupported", "bind-recursive", reason, remedy);
};

const bindMount = (source: string, destination: string, options: string[]): OciMount => ({
  destination,
  type: "bind",
  source,
  options,
});

const userMount = (mount: ContainerSpec["mounts"][number], kernel: string): OciMount =>
  mount.type === "tmpfs"
    ? {
        destination: mount.target,
        type: "tmpfs",
        source: mount.target === SHARED_MEMORY ? "shm" : "tmpfs",
        options: [
          // crun applies these even if a later option says the opposite.
          ...["suid", "dev", "exec"]
            .filter((flag) => !mount.tmpfsOptions.split(",").includes(flag))
            .map((flag) => `no${flag}`),
          "mode=1777",
          ...(mount.tmpfsSizeBytes > 0 ? [`size=${mount.tmpfsSizeBytes}`] : []),
          ...(mount.readOnly ? ["ro"] : []),
          // Later options win.
          ...mount.tmpfsOptions.split(",").filter((option) => option !== ""),
        ],
      }
    : bindMount(mount.source, mount.target, bindOptions(mount, kernel));

/**
 * The root of the container's mount namespace must not cut off its mounts from those of the host. As in Docker, it gets
 * the strongest propagation that a mount needs.
 */
const rootfsPropagation = (mounts: ContainerSpec["mounts"]): OciConfig["linux"]["rootfsPropagation"] => {
  if (mounts.some(({ propagation }) => propagation.endsWith("shared"))) return "rshared";
  return mounts.some(({ propagation }) => propagation.endsWith("slave")) ? "rslave" : "rprivate";
};

const deviceRules = (
  { privileged, deviceRules: given = [] }: ContainerSpec,
  granted: readonly GrantedDevice[],
): OciResources["devices"] => {
  if (privileged) return [{ allow: true, access: "rwm" }];
  const rules = given.flatMap((rule) => parseDeviceRule(rule) ?? []);
  const own = granted.map(({ node, permissions }) => ({ ...node, permissions }));
  const allowed = [...own, ...rules].map(({ type, major, minor, permissions }) => ({
    allow: true,
    type,
    ...(major !== undefined && { major }),
    ...(minor !== undefined && { minor }),
    access: permissions,
  }));
  return [...DEVICE_RULES, ...allowed];
};

/** The CPU time per period in µs. The kernel rejects less than 1 ms. */
export const cpuQuota = (nanoCpus: number): number => Math.max(1000, Math.round((nanoCpus * CPU_PERIOD_US) / 1e9));

const cpuResources = ({
  nanoCpus,
  cpuShares = 0,
  cpusetCpus = "",
  cpusetMems = "",
}: Limits): NonNullable<OciResources["cpu"]> => ({
  ...(nanoCpus > 0 && { period: CPU_PERIOD_US, quota: cpuQuota(nanoCpus) }),
  ...(cpuShares > 0 && { shares: cpuShares }),
  ...(cpusetCpus !== "" && { cpus: cpusetCpus }),
  ...(cpusetMems !== "" && { mems: cpusetMems }),
});

const resources = (
  spec: ContainerSpec,
  { hasSwappiness, defaultPids }: HostFacts,
  granted: readonly GrantedDevice[],
): OciResources => {
  const { memoryBytes, memorySwapBytes, memorySwappiness = -1, pids } = spec.limits;
  const memory = {
    ...(memoryBytes > 0 && { limit: memoryBytes, swap: memorySwapBytes || 2 * memoryBytes }),
    ...(hasSwappiness && memorySwappiness >= 0 && { swappiness: memorySwappiness }),
    ...(spec.oomKillDisable && { disableOOMKiller: true }),
  };
  const cpu = cpuResources(spec.limits);
  return {
    devices: deviceRules(spec, granted),
    ...(Object.keys(memory).length > 0 && { memory }),
    ...(Object.keys(cpu).length > 0 && { cpu }),
    pids: { limit: pids || defaultPids },
  };
};

/**
 * A user other than root starts without effective capabilities. A setuid program can regain those in the bounding set.
 */
const capabilitySets = (capabilities: string[], uid: number): CapabilitySets => {
  const held = uid === 0 ? capabilities : [];
  return { bounding: capabilities, effective: held, permitted: held };
};

/** The default 0 is raised to what the agent can give. A score that the user has chosen is refused instead. */
const oomScoreAdj = (wanted: number, min: number): number => {
  if (wanted === 0 || wanted >= min) return Math.max(wanted, min);
  const reason = `this node's agent can't set a score below ${min}`;
  throw fieldError(
    "unsupported",
    "oom_score_adj",
    reason,
    "Run the agent with CAP_SYS_RESOURCE, or use a higher score",
  );
};

/** Sorts parents before children, because a mount hides what is mounted below it earlier. */
const byDepth = (a: OciMount, b: OciMount): number =>
  a.destination.split("/").filter(Boolean).length - b.destination.split("/").filter(Boolean).length;

/** The mounts of /sys and the cgroups are read-only, except in privileged containers. */
const writable = (mount: OciMount): OciMount => ({ ...mount, options: mount.options.filter((name) => name !== "ro") });

/** The cgroup of a container, relative to the root of each hierarchy: "/parent/id". */
export const cgroupPathOf = (cgroupParent: string, id: string): string => `/${cgroupParent}/${id}`;

export const isTerm = (variable: string): boolean => variable.startsWith("TERM=");

/** As with Docker, an empty HOME stands for that of the user. */
export const EMPTY_HOME = "HOME=";

export const withHome = (env: readonly string[], { home }: ResolvedUser): string[] =>
  env.map((variable) => (variable === EMPTY_HOME ? `HOME=${home}` : variable));

/** Adds PATH, HOSTNAME, TERM and HOME to the environment unless the spec sets them. The order is Docker's. */
const environment = (spec: ContainerSpec, user: ResolvedUser): string[] => {
  const defaults = [PATH, `HOSTNAME=${spec.hostname}`, ...(spec.tty ? ["TERM=xterm"] : []), `HOME=${user.home}`];
  const names = new Set(spec.env.map((entry) => entry.split("=", 1)[0]));
  return [...defaults.filter((entry) => !names.has(entry.split("=", 1)[0])), ...withHome(spec.env, user)];
};

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };
/** RLIM_INFINITY (sys/resource.h) as JSON. It has more digits than a JavaScript number. */
const UNLIMITED = rawJSON(String(2n ** 64n - 1n));

/** Parses a config.json from `ociConfig`. */
export const parseConfig = (text: string): OciConfig =>
  JSON.parse(text, (_, value) => (value === 2 ** 64 ? UNLIMITED : value));

/** @param openFiles the limit of open files if the spec has none */
const rlimits = (ulimits: ContainerSpec["ulimits"], openFiles: number): OciProcess["rlimits"] => {
  const limit = (value: number): unknown => (value === -1 ? UNLIMITED : value);
  const own = ulimits.map(({ name, soft, hard }) => ({
    type: `RLIMIT_${name.toUpperCase()}`,
    soft: limit(soft),
    hard: limit(hard),
  }));
  const hasFiles = ulimits.some(({ name }) => name === "nofile");
  return hasFiles ? own : [{ type: "RLIMIT_NOFILE", soft: openFiles, hard: openFiles }, ...own];
};

const seccompOf = (spec: ContainerSpec, { arch, kernel }: HostFacts, capabilities: string[]): Seccomp | undefined => {
  if (spec.seccomp === "unconfined") return undefined;
  if (typeof spec.seccomp === "object") return ownSeccomp(spec.seccomp, { arch, kernel, capabilities });
  return spec.privileged && spec.seccomp === undefined ? undefined : defaultSeccomp(arch, capabilities);
};

const privilegesOf = (
  spec: ContainerSpec,
  host: HostFacts,
): { capabilities: string[]; seccomp: Seccomp | undefined } => {
  const capabilities = containerCapabilities(spec.capAdd, spec.capDrop, host.capabilities, spec.privileged);
  const seccomp = seccompOf(spec, host, capabilities);
  if (spec.netns === "host" || !spec.netns.isFiltered || !capabilities.includes("CAP_NET_RAW"))
    return { capabilities, seccomp };
  // Where possible it keeps the capability, which many versions of ping need.
  if (seccomp !== undefined && typeof spec.seccomp !== "object")
    return { capabilities, seccomp: withoutUnfilteredSockets(seccomp) };
  return { capabilities: capabilities.filter((name) => name !== "CAP_NET_RAW"), seccomp };
};

/**
 * Returns the container's config.json. `devices` are those of the spec, and with `privileged` all of the node. Throws
 * `invalid` for unknown capabilities, and `unsupported` for capabilities and scores that the agent can't give.
 * `memoryPath` is the folder of the node for `spec.sharedMemory`. If the spec requests an init, the caller must have checked that the host has one.
 */
export const ociConfig = (
  spec: ContainerSpec,
  user: ResolvedUser,
  host: HostFacts,
  devices: readonly GrantedDevice[] = [],
  memoryPath = "",
): OciConfig => {
  const { privileged } = spec;
  const { capabilities, seccomp } = privilegesOf(spec, host);
  const init = spec.init ? [bindMount(host.initPath ?? "", INIT_TARGET, ["bind", "rprivate", "ro"])] : [];
  const files = spec.files.map((file) =>
    bindMount(file.hostPath, file.path, ["rbind", "rprivate", file.readOnly ? "ro" : "rw"]),
  );
  const overridden = new Set(spec.mounts.map((mount) => mount.target));
  const hasMemory = memoryPath !== "" && !overridden.has(SHARED_MEMORY);
  if (spec.sharedMemory !== undefined) overridden.add(SHARED_MEMORY);
  const kept = SYSTEM_MOUNTS.filter((mount) => !overridden.has(mount.destination));
  const system = privileged ? kept.map(writable) : kept;
  // crun clears the flags that are not named here.
  const flags = ["nosuid", "nodev", ...(spec.sharedMemory?.mode === "host" ? [] : ["noexec"])];
  const memory = bindMount(memoryPath, SHARED_MEMORY, ["rbind", "rprivate", ...flags]);
  const own = [...(hasMemory ? [memory] : []), ...spec.mounts.map((mount) => userMount(mount, host.kernel))];
  const added = [...files, ...init, ...own].toSorted(byDepth);
  return {
    ociVersion: "1.0.2",
    // Without a UTS namespace, it would be that of the node.
    ...(spec.shared?.uts !== "host" && { hostname: spec.hostname }),
    root: { path: spec.rootfs, readonly: spec.readOnly },
    process: {
      terminal: spec.tty,
      ...(spec.consoleSize && { consoleSize: { height: spec.consoleSize.rows, width: spec.consoleSize.columns } }),
      user: { uid: user.uid, gid: user.gid, additionalGids: [...user.additionalGids] },
      args: spec.init ? [INIT_TARGET, "--", ...spec.args] : [...spec.args],
      env: environment(spec, user),
      cwd: spec.cwd === "" ? "/" : spec.cwd,
      capabilities: capabilitySets(capabilities, user.uid),
      rlimits: rlimits(spec.ulimits, Math.min(OPEN_FILES, host.maxOpenFiles)),
      oomScoreAdj: oomScoreAdj(spec.oomScoreAdj, host.minOomScoreAdj),
      noNewPrivileges: spec.noNewPrivileges ?? false,
    },
    mounts: [...system, ...added],
    annotations: { ...spec.runtimeAnnotations, "org.tswarm.task": spec.id, "org.tswarm.task.name": spec.taskName },
    linux: {
      cgroupsPath: cgroupPathOf(host.cgroupParent, spec.id),
      namespaces: [
        { type: "mount" },
        ...(["pid", "ipc", "uts", "cgroup"] as const).flatMap((type) => {
          const shared = spec.shared?.[type];
          return shared === "host" ? [] : [{ type, ...shared }];
        }),
        ...(spec.netns === "host"
          ? []
          : [{ type: "network", ...(spec.netns.path !== "" && { path: spec.netns.path }) }]),
      ],
      devices: devices.map(({ node }) => node),
      resources: resources(spec, host, devices),
      sysctl: {
        // As in Docker since 20.10, a container with its own network namespace may bind low ports and ping without
        // capabilities.
        ...(spec.netns !== "host" &&
          !spec.netns.isJoined && {
            "net.ipv4.ip_unprivileged_port_start": "0",
            "net.ipv4.ping_group_range": "0 2147483647",
          }),
        ...spec.sysctls,
      },
      maskedPaths: [...(spec.protectedPaths?.masked ?? (privileged ? [] : DEFAULT_PATHS.masked))],
      readonlyPaths: [...(spec.protectedPaths?.readOnly ?? (privileged ? [] : DEFAULT_PATHS.readOnly))],
      rootfsPropagation: rootfsPropagation(spec.mounts),
      ...(seccomp && { seccomp }),
    },
  };
};

export type ExecChange = {
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly cwd: string | undefined;
  readonly tty: boolean;
  /** Undefined: those of the container. */
  readonly capabilities?: readonly string[] | undefined;
};

/** Returns the process object of an exec: that of the container's first process with the given changes. */
export const execProcess = (
  container: OciProcess,
  change: ExecChange,
  user: ResolvedUser | undefined,
  size: { columns: number; rows: number } | undefined,
): OciProcess => {
  const replaced = new Set(change.env.map((entry) => entry.split("=", 1)[0]));
  if (user) replaced.add("HOME");
  const inherited = container.env.filter((entry) => !replaced.has(entry.split("=", 1)[0]));
  const hasTerm = [...inherited, ...change.env].some(isTerm);
  return {
    ...container,
    terminal: change.tty,
    ...(size && { consoleSize: { height: size.rows, width: size.columns } }),
    args: [...change.args],
    env: [
      ...inherited,
      ...(user && !change.env.some((entry) => entry.startsWith("HOME=")) ? [`HOME=${user.home}`] : []),
      ...(change.tty && !hasTerm ? ["TERM=xterm"] : []),
      ...change.env,
    ],
    cwd: change.cwd ?? container.cwd,
    ...(user && { user: { uid: user.uid, gid: user.gid, additionalGids: [...user.additionalGids] } }),
    capabilities: capabilitySets(
      [...(change.capabilities ?? container.capabilities.bounding)],
      user?.uid ?? container.user.uid,
    ),
  };
};
