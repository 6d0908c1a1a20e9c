// What a user namespace changes in the creation of a container.
import { existsSync, statSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { runProgram } from "#base/linux/program.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { INIT_TARGET, type OciConfig, type OciProcess } from "#node-agent/containers/runtime/oci/bundle.ts";
import type { UserNamespace } from "#node-agent/containers/userns/namespace.ts";
import { rangeOf } from "#node-agent/containers/userns/ranges.ts";
import { checkMappedIds, RANGE_SIZE } from "#specs/container/user-namespace.ts";

const LIMIT_MS = 60_000;
const PING_GROUPS = "net.ipv4.ping_group_range";

const isOfNetwork = ([name]: readonly [string, string]): boolean => name.startsWith("net.");

export const checkMappedUser = ({ user }: OciProcess): void =>
  checkMappedIds("user", [user.uid, user.gid, ...user.additionalGids]);

const sysctlPath = (name: string): string => `/proc/sys/${name.replaceAll(".", "/")}`;

/** Linux 6.1 hides some, such as net.core.somaxconn, in the network namespaces of other users. */
const checkSysctls = ({ namespaces, sysctl }: OciConfig["linux"]): void => {
  const netns = namespaces.find(({ type }) => type === "network")?.path ?? null;
  const missing = withNetns(netns, () => Object.keys(sysctl).find((name) => !existsSync(sysctlPath(name))));
  if (missing === undefined) return;
  const reason = `this node's kernel has no ${missing} in a user namespace`;
  throw fieldError("unsupported", "sysctl", reason, "Check its name, remove it, or use --userns host");
};

/** The kernel refuses groups that the namespace does not have. */
const networkSysctls = (all: Readonly<Record<string, string>>): Record<string, string> => {
  const own = Object.fromEntries(Object.entries(all).filter(isOfNetwork));
  const groups = own[PING_GROUPS]?.replace(/\d+\s*$/, (last) => String(Math.min(Number(last), RANGE_SIZE - 1)));
  return groups === undefined ? own : { ...own, [PING_GROUPS]: groups };
};

/**
 * Mounts the container's files on its stage, and returns the config with these paths. A mount that can't be idmapped causes a
 * warning. If the container could create files there, this throws `unsupported`, because its next range would not own them.
 */
export const inUserNamespace = (
  config: OciConfig,
  users: UserNamespace,
): { readonly config: OciConfig; readonly warning: string | undefined } => {
  checkMappedUser(config.process);
  checkSysctls(config.linux);
  const unmapped: string[] = [];
  const stage = ({ source, destination, options }: OciConfig["mounts"][number]): string => {
    const [file, isRecursive] = [statSync(source), options.includes("rbind")];
    // Secrets, configs, mounted images and shared memory were made for this range.
    const isReady = rangeOf(file.uid) === users.firstId || file.isCharacterDevice() || destination === INIT_TARGET;
    const path = isReady ? users.bind(source, isRecursive) : users.map(source, isRecursive);
    if (path !== undefined) return path;
    if (file.isDirectory() && !options.includes("ro")) {
      const reason = `a filesystem of the mount at ${destination} does not support idmapped mounts`;
      throw fieldError("unsupported", "userns", reason, "Mount it read-only, or use --userns host");
    }
    unmapped.push(destination);
    return users.bind(source, isRecursive);
  };
  const mounts = config.mounts.map((mount) => (mount.type === "bind" ? { ...mount, source: stage(mount) } : mount));
  const mappings = [{ containerID: 0, hostID: users.firstId, size: RANGE_SIZE }];
  const linux = {
    ...config.linux,
    namespaces: [{ type: "user", path: users.path }, ...config.linux.namespaces],
    uidMappings: mappings,
    gidMappings: mappings,
    sysctl: networkSysctls(config.linux.sysctl),
  };
  const root = { ...config.root, path: users.bind(config.root.path, false) };
  const warning = `files in ${unmapped.join(", ")} belong to nobody, because their filesystem does not support idmapped mounts`;
  return { config: { ...config, root, mounts, linux }, warning: unmapped.length > 0 ? warning : undefined };
};

/**
 * Sets the sysctls of a created container that `inUserNamespace` has left out. It depends on the kernel and on the sysctl whether
 * root of the node may do that, or root of the container.
 */
export const setOtherSysctls = async (pid: number, all: Readonly<Record<string, string>>): Promise<void> => {
  for (const [name, value] of Object.entries(all).filter((sysctl) => !isOfNetwork(sysctl))) {
    const write = ["sh", "-c", 'printf %s "$1" >"$0"', sysctlPath(name), value];
    const set = (...flags: string[]): Promise<void> =>
      runProgram(
        `failed to set ${name}`,
        ["nsenter", `--target=${pid}`, "--ipc", "--uts", ...flags, ...write],
        LIMIT_MS,
      );
    await set().catch(() => set("--user"));
  }
};
