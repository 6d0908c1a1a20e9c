import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { allocateSubnets, allocateVni } from "#control-plane/allocator/subnets.ts";
import { checkChangedPools } from "#control-plane/operations/networks/address-pools.ts";
import { checkFloating } from "#control-plane/operations/networks/floating-addresses.ts";
import { withTunnelSettings } from "#control-plane/operations/networks/tunnels.ts";
import { checkVersion, existingCluster, store } from "#control-plane/operations/references.ts";
import { checkHistoryLimit } from "#control-plane/operations/releases/history.ts";
import { checkAcme } from "#control-plane/operations/routes/acme.ts";
import { checkTrustedProxies } from "#control-plane/operations/routes/trusted-proxies.ts";
import { retireFile } from "#control-plane/operations/secrets/files.ts";
import { endPrivileged } from "#control-plane/operations/services/privileged.ts";
import { removeService } from "#control-plane/operations/services/services.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { uniqueLocalPool } from "#net/ipam/pools.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { Cluster, ClusterSpec, Network, NetworkSpec, NodeAvailability } from "#proto/gen/types.ts";
import { clusterTimeIssues } from "#proto/model/cluster-times.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import { USERNS_MODES } from "#specs/container/user-namespace.ts";
import { eventBusIssues } from "#specs/event-bus.ts";
import { Issues } from "#specs/issues.ts";
import { DEFAULT_POOLS } from "#specs/network/address-pools.ts";
import { ingressSubnetIssues } from "#specs/network/address-ranges.ts";
import { checkTunnelSettings } from "#specs/network/tunnels.ts";
import { checkBackupSettings } from "./backup-settings.ts";

export type InitCluster = {
  readonly id: string;
  readonly spec: ClusterSpec;
  readonly caCertificatePem: Buffer;
  readonly caKeyPem: Buffer;
  readonly joinTokenWorker: string;
  readonly joinTokenManager: string;
  /** Set if the cluster starts with autolock on. */
  readonly unlockKey?: string;
  readonly private?: boolean;
};

/** The defaults of Docker Swarm. 4789 is the port that IANA assigned to VXLAN. */
export const CLUSTER_DEFAULTS = {
  heartbeatMs: 5_000,
  taskHistory: 5,
  dataPathPort: 4789,
  certValidityMs: 90 * 24 * 3600 * 1000,
} as const;

const PREDEFINED = ["host", "none", "bridge"] as const;

/** The settings of a new cluster. */
const withDefaults = (spec: ClusterSpec, clusterId: string): ClusterSpec => ({
  ...spec,
  name: spec.name || "default",
  heartbeatMs: spec.heartbeatMs || CLUSTER_DEFAULTS.heartbeatMs,
  taskHistory: spec.taskHistory || CLUSTER_DEFAULTS.taskHistory,
  dataPathPort: spec.dataPathPort || CLUSTER_DEFAULTS.dataPathPort,
  certValidityMs: spec.certValidityMs || CLUSTER_DEFAULTS.certValidityMs,
  poolsV4: spec.poolsV4.length > 0 ? spec.poolsV4 : [...DEFAULT_POOLS.v4],
  poolV4Prefix: spec.poolV4Prefix || DEFAULT_POOLS.v4Length,
  poolsV6: spec.poolsV6.length > 0 ? spec.poolsV6 : [uniqueLocalPool(clusterId)],
  poolV6Prefix: spec.poolV6Prefix || DEFAULT_POOLS.v6Length,
});

const checkUsernsMode = ({ usernsMode }: ClusterSpec): void => {
  if (usernsMode && !USERNS_MODES.includes(usernsMode))
    throw fieldError("invalid", "usernsMode", `${JSON.stringify(usernsMode)} is not a mode`, "Use auto or host");
};

/** The spec with its settings for routes as they are stored, if those for backups are valid too. Throws TswarmError `invalid`. */
const withRouteSettings = (tx: Tx, spec: ClusterSpec): ClusterSpec => {
  const issues = new Issues();
  const checked = {
    ...spec,
    acme: checkAcme(issues, tx, spec.acme),
    floating: checkFloating(issues, tx, spec.floating),
    trustedProxies: checkTrustedProxies(issues, spec.trustedProxies),
  };
  checkTunnelSettings(issues, spec);
  checkBackupSettings(issues, tx, spec.backup);
  throwIfInvalid("The cluster", issues.list);
  return checked;
};

/** The ingress network is not predefined: users can remove it and create another one. */
const createIngress = (tx: Tx, ctx: WriteContext, { ingressSubnets }: ClusterSpec): void => {
  throwIfInvalid("The cluster", ingressSubnetIssues("ingressSubnets", ingressSubnets));
  const ingress = NetworkSpec.fromPartial({
    annotations: { name: "ingress" },
    driver: "overlay",
    ingress: true,
    ipv4: true,
    ipv6: true,
    ipam: ingressSubnets.map((subnet) => ({ subnet })),
  });
  // Requested subnets are taken at once, so that the default bridge avoids them.
  const subnets = ingressSubnets.length > 0 ? allocateSubnets(tx, ingress) : [];
  tx.put("network", Network.fromPartial({ id: ctx.newId(), spec: ingress, subnets, vni: allocateVni(tx, ingress) }));
};

/** Creates the cluster object and the predefined networks. Throws `conflict` if the cluster exists already. */
export const initCluster = (tx: Tx, ctx: WriteContext, input: InitCluster): Cluster => {
  if (tx.cluster() !== undefined)
    throw fieldError(
      "conflict",
      "cluster",
      "it is already initialised",
      "Leave the cluster first (tsctl cluster leave --force)",
    );
  checkUsernsMode(input.spec);
  const cluster = Cluster.fromPartial({
    ...input,
    lockVersion: input.unlockKey ? 1 : 0,
    requiredVersion: CLUSTER_VERSION,
    spec: withRouteSettings(tx, withDefaults(input.spec, input.id)),
  });
  tx.put("cluster", cluster);
  // The allocator chooses their subnets once a node is ready, because it must avoid the routes which that node reports.
  for (const driver of PREDEFINED) {
    const networkSpec = NetworkSpec.fromPartial({ annotations: { name: driver }, driver, ipv4: driver === "bridge" });
    tx.put("network", Network.fromPartial({ id: ctx.newId(), spec: networkSpec, predefined: true }));
  }
  if (!cluster.private) createIngress(tx, ctx, input.spec);
  return cluster;
};

/**
 * Opens a private cluster for other nodes. Containers continue. Throws TswarmError: invalid, conflict (it is not private).
 */
export const openCluster = (
  tx: Tx,
  ctx: WriteContext,
  input: { readonly spec: ClusterSpec | undefined; readonly freshKey: string },
): Cluster => {
  const cluster = existingCluster(tx);
  if (!cluster.private)
    throw fieldError("conflict", "cluster", "it is open already", "Add nodes with `tsctl cluster join-token`");
  const spec = withRouteSettings(tx, withDefaults(input.spec ?? ClusterSpec.fromPartial({}), cluster.id));
  spec.usernsMode ??= cluster.spec?.usernsMode;
  checkUsernsMode(spec);
  throwIfInvalid("The cluster", [...clusterTimeIssues(spec), ...eventBusIssues(spec.eventBus)]);
  const next = { ...cluster, private: false, spec, ...lockFor(cluster, spec.autolock ? input.freshKey : "") };
  tx.put("cluster", next);
  if (spec.tunnel)
    for (const node of [...tx.all("node")]) tx.put("node", { ...node, spec: { ...node.spec!, tunnel: true } });
  // It may still have tasks from before the cluster was closed.
  const ingress = tx.ingressNetwork();
  if (ingress === undefined) createIngress(tx, ctx, spec);
  else if (spec.ingressSubnets.length > 0)
    throw fieldError(
      "conflict",
      "ingressSubnets",
      "the former ingress network is still being removed",
      "Try again when it is gone (tsctl network ls)",
    );
  else tx.put("network", { ...ingress, pendingDelete: false });
  return next;
};

const lockFor = (cluster: Cluster, unlockKey: string): Pick<Cluster, "unlockKey" | "lockVersion"> => ({
  unlockKey,
  lockVersion: cluster.lockVersion + (cluster.unlockKey === unlockKey ? 0 : 1),
});

/**
 * Makes the cluster of a single node private. Removes what only clusters have: services, secrets, configs and overlays.
 * Standalone containers and their other networks stay. Throws TswarmError `conflict` if there are other nodes.
 */
export const closeCluster = (
  tx: Tx,
  ctx: WriteContext,
  tokens: { readonly worker: string; readonly manager: string },
): void => {
  const cluster = existingCluster(tx);
  const [node, ...others] = tx.all("node");
  if (node === undefined || others.length > 0)
    throw fieldError("conflict", "cluster", "it has other nodes", "Leave it with `tsctl cluster leave`");
  for (const { id } of [...tx.all("service")]) removeService(tx, ctx, { ref: id });
  for (const file of [...tx.all("file")]) if (!file.retired) retireFile(tx, file);
  for (const { id } of [...tx.all("user")]) tx.delete("user", id);
  for (const network of [...tx.all("network")])
    if (driverProperties(network.spec?.driver).spansNodes) tx.put("network", { ...network, pendingDelete: true });
  const annotations = { name: "", labels: {} };
  tx.put("node", {
    ...node,
    tunnel: undefined,
    spec: { role: node.spec!.role, annotations, availability: NodeAvailability.ACTIVE },
  });
  tx.put("cluster", {
    ...cluster,
    private: true,
    tunnels: undefined,
    spec: {
      ...cluster.spec!,
      autolock: false,
      acme: undefined,
      floating: undefined,
      trustedProxies: undefined,
      backup: undefined,
      tunnel: undefined,
    },
    joinTokenWorker: tokens.worker,
    joinTokenManager: tokens.manager,
    ...lockFor(cluster, ""),
  });
};

const CHANGEABLE = [
  "name",
  "poolsV4",
  "poolV4Prefix",
  "poolsV6",
  "poolV6Prefix",
  "heartbeatMs",
  "taskHistory",
  "releaseHistory",
  "certValidityMs",
  "autolock",
  "allowPrivileged",
  "usernsMode",
  "eventBus",
  "dockerSettings",
  "acme",
  "floating",
  "trustedProxies",
  "backup",
  "tunnel",
  "tunnelSubnet",
  "tunnelMtu",
] as const;

/**
 * Changes the cluster's settings. `freshKey` becomes the unlock key if the update turns autolock on.
 * Throws TswarmError: not_found, stale_version, invalid, conflict (containers need a setting that is turned off).
 */
export const updateCluster = (
  tx: Tx,
  _ctx: WriteContext,
  input: { readonly version: number; readonly spec: ClusterSpec | undefined; readonly freshKey: string },
): Cluster => {
  const cluster = existingCluster(tx);
  checkVersion("cluster", cluster.meta?.version ?? 0, input.version);
  const before = cluster.spec!;
  const spec = withRouteSettings(tx, withTunnelSettings(cluster, input.spec ?? before));
  const kept = { ...spec };
  for (const field of CHANGEABLE) Object.assign(kept, { [field]: before[field] });
  const wanted = ClusterSpec.encode(kept).finish();
  if (!Buffer.from(wanted).equals(ClusterSpec.encode(before).finish()))
    throw fieldError(
      "invalid",
      "spec",
      "ingress subnets and data path port can't be changed after the cluster was initialised",
      "Change only name, address pools, heartbeat, task and release history, certificate validity, autolock, allow-privileged, userns, ACME, floating addresses, backups, tunnels and the event bus",
    );
  for (const field of ["heartbeatMs", "certValidityMs"] as const)
    if (spec[field] === 0) throw fieldError("invalid", field, "it must not be 0", "Give a longer time");
  throwIfInvalid("The cluster", [...clusterTimeIssues(spec), ...eventBusIssues(spec.eventBus)]);
  checkUsernsMode(spec);
  checkHistoryLimit(spec);
  checkChangedPools(tx, before, spec);
  const lock = spec.autolock === before.autolock ? {} : lockFor(cluster, spec.autolock ? input.freshKey : "");
  if (before.allowPrivileged && !spec.allowPrivileged) endPrivileged(tx);
  return store(tx, "cluster", { ...cluster, spec, ...lock });
};

/**
 * Replaces the unlock key. Running managers apply the new key as soon as they receive it. A manager that is down still
 * needs the key that was valid when it stopped.
 */
export const rotateUnlockKey = (tx: Tx, _ctx: WriteContext, freshKey: string): Cluster => {
  const cluster = existingCluster(tx);
  if (cluster.unlockKey === "")
    throw fieldError(
      "conflict",
      "cluster",
      "autolock is off",
      "Turn it on with `tsctl cluster update --autolock=true`",
    );
  return store(tx, "cluster", { ...cluster, unlockKey: freshKey, lockVersion: cluster.lockVersion + 1 });
};

/**
 * Replaces the join tokens that are given. The old ones stop working; nodes that have joined already are not affected.
 */
export const rotateTokens = (
  tx: Tx,
  _ctx: WriteContext,
  tokens: { readonly worker?: string; readonly manager?: string },
): Cluster => {
  const cluster = existingCluster(tx);
  return store(tx, "cluster", {
    ...cluster,
    joinTokenWorker: tokens.worker ?? cluster.joinTokenWorker,
    joinTokenManager: tokens.manager ?? cluster.joinTokenManager,
  });
};
