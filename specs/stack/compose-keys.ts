// Keys that only Docker Compose knows, and that change other settings: `network_mode`, `mac_address`, `platform`,
// `runtime`, `isolation`, `use_api_socket` and `cpu_quota`.
import type { Problem } from "#base/errors.ts";
import { Mount, NetworkAttachmentConfig } from "#proto/gen/types.ts";
import { imageArchitecture } from "#proto/model/platforms.ts";
import { quotaToNanoCpus } from "#specs/quantities.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { addIssue, count, flag, integer, isEmpty, text, type Value } from "#specs/stack/reader.ts";
import type { LookUp } from "#specs/stack/service/service-keys.ts";
import type { StackService } from "#specs/stack/service/stack-service.ts";

const NETWORKS = "task.networks";
const CONSTRAINTS = "task.placement.constraints";
const DNS = "task.container.dns";
const PORTS = "ports";
const MOUNTS = "task.container.mounts";

/** Nodes without Docker have the Engine API of tswarm there. */
const API_SOCKET = "/var/run/docker.sock";

/** Converts a platform such as "linux/arm64/v8" to a constraint. */
const platformConstraint = (platform: Value | undefined): Placed<string>[] => {
  const [os = "", arch = os === "linux" ? "" : os] = text(platform).split("/");
  return arch === "" ? [] : [{ item: `node.platform.arch==${imageArchitecture(arch)}`, at: platform }];
};

/** The limit of `cpu_quota`, which is the CPU time in each `cpu_period`. In billionths of a CPU; 0: no limit. */
export const quotaCpus = (at: LookUp): number => {
  const quota = integer(at("cpu_quota")) ?? 0;
  return quota <= 0 ? 0 : quotaToNanoCpus(quota, count(at("cpu_period"), 0));
};

/** Names for what all containers have. */
const RUNTIMES = ["", "crun", "runc", "io.containerd.runc.v2"];

const checkRuntime = (runtime: Value | undefined): void => {
  if (RUNTIMES.includes(text(runtime))) return;
  const remedy = text(runtime) === "nvidia" ? "Remove it, and write gpus: all" : "Remove it";
  addIssue(runtime!, "all containers run with crun", remedy);
};

const networkModeProblem = (mode: string, networks: Value | undefined): Problem | undefined => {
  if (/^(?:service|container):/.test(mode))
    return {
      reason: "services can't share a network namespace",
      remedy: "Run both programs in one container. Or remove it, and the service makes its own connections",
    };
  if (mode !== "host" && mode !== "none")
    return {
      reason: `is "${mode}"`,
      remedy: "Write host or none. Or remove it, and choose with `networks` whom the service reaches",
    };
  return isEmpty(networks) ? undefined : { reason: "conflicts with networks", remedy: "Remove one of them" };
};

/**
 * Applies the keys to the lists.
 * @param aliases more names of the service on its networks
 */
export const withComposeKeys = (
  given: StackService["lists"],
  at: LookUp,
  aliases: readonly string[],
): StackService["lists"] => {
  const lists = new Map(given);
  lists.set(CONSTRAINTS, [...(given.get(CONSTRAINTS) ?? []), ...platformConstraint(at("platform"))]);
  // Compose leaves out an empty server.
  lists.set(
    DNS,
    given.get(DNS)!.filter(({ item }) => item !== ""),
  );
  checkRuntime(at("runtime"));
  if (!["", "default"].includes(text(at("isolation"))))
    addIssue(at("isolation")!, "is only for containers of Windows", "Remove it");
  if (flag(at("use_api_socket"))) {
    const socket = Mount.fromPartial({ type: "bind", source: API_SOCKET, target: API_SOCKET });
    lists.set(MOUNTS, [...(given.get(MOUNTS) ?? []), { item: socket, at: at("use_api_socket") }]);
  }
  const mode = text(at("network_mode"));
  if (mode !== "" && mode !== "default") {
    const problem = networkModeProblem(mode, at("networks"));
    if (problem !== undefined) addIssue(at("network_mode")!, problem.reason, problem.remedy);
    lists.set(NETWORKS, [{ item: NetworkAttachmentConfig.fromPartial({ target: mode }), at: at("network_mode") }]);
    // Without a network of its own, the container has no ports to publish.
    if (given.get(PORTS)!.length > 0) at(PORTS)!.found.ignored.add("ports with network_mode");
    return lists.set(PORTS, []);
  }
  const mac = text(at("mac_address"));
  const networks = given.get(NETWORKS) as Placed<NetworkAttachmentConfig>[];
  return lists.set(
    NETWORKS,
    networks.map(({ item, at: place }, i) => {
      const names = new Set([...item.aliases, ...aliases]);
      const ownMac = item.mac === "" && i === 0 ? mac : item.mac;
      return { item: { ...item, aliases: [...names], mac: ownMac }, at: place ?? at("mac_address") };
    }),
  );
};
