// The versions of the nodes. The lowest is the cluster version (proto/versions.ts).
import type { Node, NodeDescription } from "#proto/gen/types.ts";
import { CLUSTER_VERSION, versionOfTable } from "#proto/versions.ts";
import type { ReadTx, TableName } from "./types.ts";

/** The release of all builds of the versions 1 and 2. They don't report their cluster version. */
const FIRST_RELEASE = "0.1.0";
/** The first version that nodes report. A leader of an earlier one drops it from their descriptions. */
const FIRST_REPORTED = 3;

/** Undefined if the node has not described itself yet. */
export const versionOfNode = (description: NodeDescription | undefined): number | undefined => {
  if (description?.clusterVersion !== undefined) return description.clusterVersion;
  if (!description?.engineVersion) return undefined;
  if (description.engineVersion !== FIRST_RELEASE) return FIRST_REPORTED;
  return description.cgroupFeatures === undefined ? 1 : 2;
};

/** Nodes that are down count, because they may return. */
export const versionOfMember = (node: Node): number =>
  (node.status?.left ? undefined : versionOfNode(node.description)) ?? Number.POSITIVE_INFINITY;

export const isBehind = (node: Node): boolean => versionOfMember(node) < CLUSTER_VERSION;

/** Whether the cluster still admits nodes of the previous release. */
export const isUpgrading = (state: Pick<ReadTx, "cluster">): boolean => {
  const cluster = state.cluster();
  return cluster !== undefined && (cluster.requiredVersion ?? 0) < CLUSTER_VERSION;
};

export const nodesBehind = (state: Pick<ReadTx, "all">, version = CLUSTER_VERSION): Node[] =>
  [...state.all("node")].filter((node) => versionOfMember(node) < version);

/** Whether the cluster refuses nodes that don't know the table. */
export const requiresTable = (state: Pick<ReadTx, "cluster">, table: TableName): boolean =>
  (state.cluster()?.requiredVersion ?? 0) >= versionOfTable(table);

/** Whether all nodes know the table. */
export const hasTable = (state: Pick<ReadTx, "all" | "cluster">, table: TableName): boolean =>
  requiresTable(state, table) || nodesBehind(state, versionOfTable(table)).length === 0;

export const clusterVersion = (state: Pick<ReadTx, "all">): number =>
  [...state.all("node")].reduce((lowest, node) => Math.min(lowest, versionOfMember(node)), CLUSTER_VERSION);
