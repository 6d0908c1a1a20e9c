// The versions of the nodes. The lowest is the cluster version (proto/versions.ts).
import type { Node, NodeDescription } from "#proto/gen/types.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import type { ReadTx } from "./types.ts";

/** Undefined if the node has not described itself yet. A build that reports no version counts as the oldest. */
export const versionOfNode = (description: NodeDescription | undefined): number | undefined =>
  description?.clusterVersion ?? (description?.engineVersion ? 1 : undefined);

/** Nodes that are down count, because they may return. */
const versionOfMember = (node: Node): number =>
  (node.status?.left ? undefined : versionOfNode(node.description)) ?? Number.POSITIVE_INFINITY;

export const isBehind = (node: Node): boolean => versionOfMember(node) < CLUSTER_VERSION;

export const nodesBehind = (state: Pick<ReadTx, "all">, version = CLUSTER_VERSION): Node[] =>
  [...state.all("node")].filter((node) => versionOfMember(node) < version);

/** Nodes of a lower version get no session. */
export const requiredVersionOf = (state: Pick<ReadTx, "cluster">): number => state.cluster()?.requiredVersion ?? 0;

/** Whether the cluster still admits nodes of the previous release. */
export const isUpgrading = (state: Pick<ReadTx, "cluster">): boolean =>
  state.cluster() !== undefined && requiredVersionOf(state) < CLUSTER_VERSION;

export const clusterVersion = (state: Pick<ReadTx, "all">): number =>
  [...state.all("node")].reduce((lowest, node) => Math.min(lowest, versionOfMember(node)), CLUSTER_VERSION);
