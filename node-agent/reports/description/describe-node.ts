// The description of this node that its agent sends to the managers. The scheduler places tasks by it.

import { arch, availableParallelism, release, totalmem } from "node:os";
import { VERSION } from "#base/version.ts";
import { hostRoutes } from "#net/kernel/host-routes.ts";
import { listListeners } from "#net/kernel/listeners.ts";
import { wireGuardProblem } from "#net/kernel/wireguard.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { isOurHostName } from "#net/model/ifname.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { AgentConfig } from "#node-agent/config.ts";
import { appArmorProblem } from "#node-agent/containers/apparmor/profiles.ts";
import { cgroupFeatures, detectCgroups, limitsOfGroup } from "#node-agent/containers/runtime/cgroup.ts";
import type { HostProxy } from "#node-agent/ingress/proxy/proxy-on-host.ts";
import type { NetworkParts } from "#node-agent/network/reconciler/parts.ts";
import { byImportance, limitLists } from "#node-agent/reports/description/limit-lists.ts";
import type { NodeHealth } from "#node-agent/reports/health/node-health.ts";
import { imageUse } from "#node-agent/reports/usage/disk.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { type HostPort, type NodeDescription, PortProtocol } from "#proto/gen/types.ts";
import { isInside } from "#proto/model/data.ts";
import { MOST_DESCRIBED_VOLUMES } from "#proto/model/volume-records.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import { describeVolumes } from "./described-volumes.ts";
import { localVolumesOf } from "./reported-volumes.ts";

const ARCHITECTURES: Readonly<Record<string, string>> = { x64: "amd64", arm64: "arm64" };

/**
 * Returns the ports in use by other programs of this host. Excludes this process, which holds published ports, and
 * containers.
 */
const hostPorts = (containers: readonly number[]): HostPort[] =>
  listListeners(null, { pids: new Set([process.pid]), trees: new Set(containers) }).map(
    ({ protocol, port, hostIp, owner }) => ({
      protocol: protocol === "udp" ? PortProtocol.UDP : PortProtocol.TCP,
      port,
      hostIp,
      owner,
    }),
  );

/** Whether a link in the host's namespace belongs to tswarm. Users can name a bridge in the options of its network. */
const isOwnLink = ({ networks }: View, ifname: string): boolean =>
  isOurHostName(ifname) || networks.values().some(({ spec }) => bridgeOptions(spec?.options ?? {}).name === ifname);

/** The description without the agent's own condition. */
export type SystemDescription = Omit<NodeDescription, "componentErrors">;

export type DescribeNodeOptions = {
  readonly images: ImageStore;
  readonly tasks: Pick<TaskRunner, "holders">;
  readonly volumes: Pick<Volumes, "inventory" | "serverPaths">;
  readonly config: Pick<
    AgentConfig,
    "hostname" | "cgroupParent" | "dataDir" | "labels" | "genericResources" | "transitRange"
  >;
  /** The pid of the first process of each container. */
  readonly containers: readonly number[];
  readonly network: Pick<NetworkParts<HostProxy>, "host" | "proxy" | "capabilities" | "tunnels">;
  readonly health: Pick<NodeHealth, "describe">;
  readonly userNamespaces: { readonly problem: string };
};

/**
 * Collects the description from the system. This can take hundreds of milliseconds on a host with many processes,
 * because it searches all of them for listening sockets.
 */
export const describeNode = ({
  tasks,
  images,
  volumes,
  config,
  containers,
  network: { host, proxy, capabilities, tunnels },
  health,
  userNamespaces,
}: DescribeNodeOptions): SystemDescription => {
  const apparmor = appArmorProblem();
  return limitLists({
    hostname: config.hostname,
    os: "linux",
    arch: ARCHITECTURES[arch()] ?? arch(),
    resources: {
      nanoCpus: availableParallelism() * 1e9,
      memoryBytes: totalmem(),
      pids: 0,
      generic: [...config.genericResources],
    },
    containerMemoryBytes: limitsOfGroup(detectCgroups(), `/${config.cgroupParent}`).memoryBytes || undefined,
    engineVersion: VERSION,
    clusterVersion: CLUSTER_VERSION,
    kernel: release(),
    engineLabels: { ...config.labels },
    images: byImportance(images.describe(), imageUse({ tasks: [...tasks.holders()] })),
    ...describeVolumes(volumes.inventory.records, localVolumesOf(tasks.holders())),
    networkMounts: { paths: volumes.serverPaths.mountPoints().filter((path) => !isInside(path, config.dataDir)) },
    serverVolumes: { names: [...volumes.inventory.onServers].sort().slice(0, MOST_DESCRIBED_VOLUMES) },
    // Managers keep networks out of the default transit range by themselves.
    routes: hostRoutes(null, (ifname) => isOwnLink(host.inputs.view, ifname)).concat(config.transitRange ?? []),
    addresses: [...host.addresses()],
    capabilities: {
      ...capabilities,
      wireguard: wireGuardProblem(),
      userns: userNamespaces.problem,
      ...(apparmor !== undefined && { apparmor }),
    },
    hostPorts: hostPorts(containers).filter(
      ({ port, protocol }) => protocol !== PortProtocol.UDP || port !== tunnels.port,
    ),
    tunnel: tunnels.report(),
    portErrors: [...host.ports.errors()],
    proxy: proxy.status(),
    encryptionKeys: host.encryption.published(),
    cgroupFeatures: cgroupFeatures(detectCgroups()),
    ...health.describe(),
  });
};
