// The decisions of `tsctl cluster upgrade`: which nodes are left and in which order, how their hosts are reached, and what
// keeps the upgrade from going on. They only depend on what the cluster reports now, so a repeated command continues an
// interrupted one. No I/O.

import { isIP } from "node:net";
import { fieldError, type Issue } from "#base/errors.ts";
import { hostText } from "#base/text/host-port.ts";
import { compareVersions } from "#base/version.ts";
import type { QuorumManager, QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { type Node, type Task, TaskState } from "#proto/gen/types.ts";
import { isReady, nodeRole } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { SSH_LABEL } from "#proto/model/ssh-label.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";

export type ClusterState = { readonly nodes: readonly Node[]; readonly quorum: QuorumStatusResponse };

/** A manager that is at most this many entries behind has caught up. In a busy cluster, followers are always a few behind. */
const MAX_LAG = 100;

export const versionOf = (node: Node): string => node.description?.engineVersion ?? "";

export const isManager = (node: Node): boolean => node.manager !== undefined || nodeRole(node) === "manager";

/** In the order of the upgrade. A bad package does the least harm on a worker, and the leader last means one election. */
const ROLES = ["worker", "manager", "leader"] as const;

export const roleOf = (node: Node, { quorum }: ClusterState): (typeof ROLES)[number] => {
  if (node.id === quorum.leaderNodeId) return "leader";
  return isManager(node) ? "manager" : "worker";
};

/** The nodes that take part: all but those that are skipped or have left the cluster. */
export const includedNodes = ({ nodes }: ClusterState, skipped: ReadonlySet<string>): Node[] =>
  nodes.filter((node) => !skipped.has(node.id) && !node.status?.left);

/** The nodes that don't have `version` yet, in the order in which they get it. */
export const pendingNodes = (state: ClusterState, skipped: ReadonlySet<string>, version: string): Node[] => {
  const rank = (node: Node): number => ROLES.indexOf(roleOf(node, state));
  return includedNodes(state, skipped)
    .filter((node) => versionOf(node) !== version)
    .sort((a, b) => rank(a) - rank(b) || nodeName(a).localeCompare(nodeName(b), "en", { numeric: true }));
};

/**
 * The nodes whose hosts an upgrade locks: the managers, or a worker if all are skipped. Of two commands that begin at the
 * same time, one gets all locks, because both take them in this order.
 */
export const lockedNodes = (state: ClusterState, skipped: ReadonlySet<string>): Node[] => {
  const nodes = includedNodes(state, skipped).sort((a, b) => (a.id < b.id ? -1 : 1));
  return nodes.some(isManager) ? nodes.filter(isManager) : nodes.slice(0, 1);
};

/** Finds the node that a flag names: by its id, name or hostname, or by the beginning of its id. */
export const findNode = (nodes: readonly Node[], ref: string, flag: string): Node => {
  const exact = nodes.filter((node) => [node.id, objectName(node), node.description?.hostname].includes(ref));
  const found = exact.length > 0 ? exact : nodes.filter((node) => ref !== "" && node.id.startsWith(ref));
  if (found.length === 1) return found[0]!;
  if (found.length === 0) throw fieldError("not_found", flag, `there is no node "${ref}"`, "See `tsctl node ls`");
  throw fieldError("invalid", flag, `"${ref}" matches ${found.length} nodes`, "Use the id from `tsctl node ls`");
};

/** All hosts are written as [user@]host[:port]. */
export type SshChoices = {
  /** From --ssh, by the id of the node. */
  readonly hosts: ReadonlyMap<string, string>;
  /** From --ssh-user. */
  readonly user: string | undefined;
  /** Set if tsctl reaches the cluster over SSH. */
  readonly context: { readonly nodeId: string; readonly host: string } | undefined;
};

const splitUser = (host: string): { readonly user: string | undefined; readonly rest: string } => {
  const at = host.lastIndexOf("@");
  return { user: at < 0 ? undefined : host.slice(0, at), rest: host.slice(at + 1) };
};

const withUser = (user: string | undefined, rest: string): string => (user ? `${user}@${rest}` : rest);

/** How to reach the host of a node. Undefined if nothing is known about it. */
export const sshHostOf = (node: Node, { hosts, user, context }: SshChoices): string | undefined => {
  const chosen = hosts.get(node.id);
  if (chosen !== undefined) return withUser(splitUser(chosen).user ?? user, splitUser(chosen).rest);
  if (context?.nodeId === node.id) return context.host;
  const label = node.spec?.annotations?.labels[SSH_LABEL];
  if (label) return withUser(user ?? splitUser(label).user, splitUser(label).rest);
  const address = node.status?.addr ?? "";
  if (!isIP(address) || isBehindNat(node)) return undefined;
  return withUser(user ?? (context && splitUser(context.host).user), hostText(address));
};

export const downgradeIssues = (node: Node, version: string): Issue[] => {
  if (compareVersions(versionOf(node), version) <= 0) return [];
  const reason = `it has ${versionOf(node)}, which is newer than ${version}`;
  const remedy = "Use a newer tsctl or --package. To go back, read the upgrade guide and add --allow-downgrade";
  return [{ field: nodeName(node), reason, remedy }];
};

export const downNodeIssues = (state: ClusterState, skipped: ReadonlySet<string>): Issue[] =>
  includedNodes(state, skipped)
    .filter((node) => !isReady(node))
    .map((node) => {
      const name = nodeName(node);
      const mayBeLocked = isManager(node) && state.quorum.cluster?.spec?.autolock;
      const start = mayBeLocked ? "Start it and run `tsctl cluster unlock` there" : "Start it";
      const remedy = `${start}, remove it with \`tsctl node rm\`, or leave it out with \`--skip ${name}\``;
      return { field: name, reason: "the node is down", remedy };
    });

/** Nodes that the new version may have broken in an earlier run. A repeated command must not break the next one. */
export const brokenNodeIssues = (state: ClusterState, skipped: ReadonlySet<string>, version: string): Issue[] =>
  includedNodes(state, skipped)
    .filter((node) => versionOf(node) === version && node.description!.componentErrors.length > 0)
    .map((node) => ({
      field: nodeName(node),
      reason: `it has the new version, and reports: ${node.description!.componentErrors.join("; ")}`,
      remedy: `See \`journalctl -u tswarm-agent\` there. If the version is not the cause, add \`--skip ${nodeName(node)}\``,
    }));

const isInSync = ({ voter, own, lag }: QuorumManager): boolean => voter && (own?.leaderId ?? 0) !== 0 && lag <= MAX_LAG;

/** If all managers are needed, the restart of any of them interrupts the API. Nothing can avoid that. */
export const restartPausesApi = ({ quorum }: ClusterState): boolean => quorum.voters <= quorum.needed;

/** Why no agent may be restarted now. Empty if the cluster is healthy. */
export const healthIssues = (state: ClusterState, skipped: ReadonlySet<string>): Issue[] => {
  const remedy = "See `tsctl cluster status`";
  if (state.quorum.leaderNodeId === "") return [{ field: "cluster", reason: "it has no leader", remedy }];
  const down = downNodeIssues(state, skipped);
  if (down.length > 0) return down;
  return state.quorum.members
    .filter((member) => !skipped.has(member.nodeId) && !isInSync(member))
    .map((member) => ({
      field: member.name || member.nodeId,
      reason: member.own ? "its manager has not caught up with the leader" : "its manager does not answer",
      remedy,
    }));
};

/** Whether the other managers keep the quorum while the agent of a node restarts. */
export const quorumIssues = (state: ClusterState, node: Node): Issue[] => {
  const { members, needed } = state.quorum;
  if (restartPausesApi(state) || !members.some((member) => member.nodeId === node.id && member.voter)) return [];
  const others = members.filter((member) => member.nodeId !== node.id && isInSync(member)).length;
  if (others >= needed) return [];
  const reason = `its restart would lose the quorum, which needs ${needed} managers and would have ${others}`;
  const remedy = "Bring the missing managers back, or demote them with `tsctl node demote`";
  return [{ field: nodeName(node), reason, remedy }];
};

/**
 * Why a node whose agent was restarted is not healthy yet.
 * @param before the node before the installation
 */
export const upgradedNodeIssues = (before: Node, state: ClusterState, version: string): Issue[] => {
  const issue = (reason: string): Issue => ({
    field: nodeName(before),
    reason,
    remedy: "See `journalctl -u tswarm-agent` there",
  });
  const node = state.nodes.find(({ id }) => id === before.id);
  if (node === undefined) return [];
  if (versionOf(node) !== version) return [issue(`the managers still know it with version ${versionOf(node)}`)];
  // The reasons of components that failed before may have other words now.
  const errors = node.description?.componentErrors ?? [];
  return errors.length > (before.description?.componentErrors.length ?? 0) ? errors.map(issue) : [];
};

/** A node and its tasks at one time. */
export type Workload = { readonly node: Node; readonly tasks: readonly Task[] };

/** The harm that the restart of an agent has done. The next host would probably suffer the same. */
export const lossIssues = (before: Workload, after: Workload): Issue[] => {
  const field = nodeName(before.node);
  if (after.node.status?.since !== before.node.status?.since) {
    const reason = "its agent was away for so long that the node counted as down, and its tasks were replaced";
    const remedy = "Give agents more time with `tsctl cluster update --dispatcher-heartbeat 30s`";
    return [{ field, reason, remedy }];
  }
  const running = new Set(
    before.tasks.filter((task) => task.status?.state === TaskState.TASK_RUNNING).map(({ id }) => id),
  );
  const failures: readonly TaskState[] = [TaskState.TASK_FAILED, TaskState.TASK_REJECTED];
  return after.tasks
    .filter((task) => running.has(task.id) && failures.includes(task.status!.state))
    .map((task) => ({
      field,
      reason: `the task ${task.name} failed during the upgrade: ${task.status!.error}`,
      remedy: "Find out whether the upgrade has caused that",
    }));
};
