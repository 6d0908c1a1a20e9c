// Which containers of other nodes answer pings from the containers of this node, and what the failures have in common.
// Pure: path-probes.ts sends the pings.

import type { View } from "#node-agent/cluster/session/view.ts";
import { Workload } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import type { PathScope } from "#proto/model/silent-path.ts";
import { fullKey, serviceKey } from "#proto/node-view/keys.ts";
import { type Party, verdictOf } from "#specs/policy/verdict.ts";
import { ingressGroupOf, workloadIdOf } from "#specs/policy/workload.ts";

/** A running container of another node, on a network that a container of this node is on too. */
export type PathTarget = {
  readonly networkId: string;
  /** The address of the container's node. */
  readonly node: string;
  readonly name: string;
  readonly address: string;
  readonly workloadId: string;
  /** Only on the ingress network. */
  readonly group?: string;
};

export type PathState = {
  /** The number of pings in a row without an answer. */
  readonly failures: number;
  /** When the first of them was sent. */
  readonly failingSince: number;
  /** The latest answer. 0: there was none yet. */
  readonly answeredAt: number;
};

/** One reason why containers don't answer. */
export type PathProblem = {
  /** What the containers have in common. */
  readonly scope: PathScope;
  /** The address of their node, and the name of their network, if they all have the same. */
  readonly node: string;
  readonly network: string | undefined;
  /** Two containers between which packets are lost. */
  readonly from: string;
  readonly to: string;
  /** The number of containers that were tried without an answer. */
  readonly silent: number;
};

/** Shorter failures are usual while containers start and end, and until a lost node has left the node view. */
const MIN_FAILURES = 3;
const MIN_FAILING_MS = 10_000;

const NEW_PATH: PathState = { failures: 0, failingSince: 0, answeredAt: 0 };

export const afterPing = (state: PathState = NEW_PATH, isAnswered: boolean, now: number): PathState =>
  isAnswered
    ? { failures: 0, failingSince: 0, answeredAt: now }
    : { ...state, failures: state.failures + 1, failingSince: state.failingSince || now };

/** The names of this node's containers by network id. */
export const sourcesOf = (tasks: Iterable<Task>): Map<string, Task[]> => {
  const sources = new Map<string, Task[]>();
  for (const task of tasks)
    for (const { networkId } of task.attachments) sources.set(networkId, [...(sources.get(networkId) ?? []), task]);
  return sources;
};

/** @param nodeAddress the address of this node */
export const targetsOf = (
  { endpoints, services }: Pick<View, "endpoints" | "services">,
  networkIds: { has(networkId: string): boolean },
  nodeAddress: string,
): PathTarget[] =>
  [...endpoints.values()].flatMap(({ networkId, taskId, serviceId, taskName, vtep, ipv4, ipv6, group }) => {
    // Only running containers have a service id, and only networks that span nodes have a VTEP.
    const isTarget = taskId !== "" && serviceId !== "" && vtep !== "" && vtep !== nodeAddress;
    if (!isTarget || !networkIds.has(networkId)) return [];
    const name = taskName || services.get(fullKey(networkId, serviceKey(serviceId)))?.name || taskId;
    return [{ networkId, node: vtep, name, address: ipv4 || ipv6, workloadId: serviceId, ...(group && { group }) }];
  });

/** Returns a function that finds the sources whose pings to a target the ingress network passes, and no policy denies or audits. */
export const sendersIn = (
  { workloads, networks }: Pick<View, "workloads" | "networks">,
  sources: ReadonlyMap<string, readonly Task[]>,
): ((target: PathTarget) => readonly Task[]) => {
  const known = new Map<string, readonly Task[]>();
  // The routing mesh has no id. A workload that the view lacks has no policy.
  const partyOf = (id: string): Party =>
    id === "" ? { kind: "node" } : { kind: "workload", workload: workloads.get(id) ?? Workload.fromPartial({}) };
  return ({ networkId, workloadId, group }) => {
    const all = sources.get(networkId)!;
    const isIngress = networks.get(networkId)?.spec?.ingress;
    if (workloads.size === 0 && !isIngress) return all;
    const isCutOff = (task: Task): boolean => isIngress === true && task.id !== "" && ingressGroupOf(task) !== group;
    const mayPing = (task: Task): boolean =>
      !isCutOff(task) &&
      verdictOf({ from: partyOf(workloadIdOf(task)), to: partyOf(workloadId), protocol: "icmp", port: 0 }).outcome ===
        "allowed";
    const key = `${networkId} ${workloadId} ${group}`;
    return known.get(key) ?? known.set(key, all.filter(mayPing)).get(key)!;
  };
};

const isFailing = ({ failures, failingSince }: PathState, now: number): boolean =>
  failures >= MIN_FAILURES && now - failingSince >= MIN_FAILING_MS;

const failuresAt = (stateOf: (target: PathTarget) => PathState | undefined, now: number) => {
  const failingOf = (all: readonly PathTarget[]): PathTarget[] =>
    all.filter((target) => isFailing(stateOf(target) ?? NEW_PATH, now));
  /** Whether nothing has answered since the failures began. */
  const isSilent = (all: readonly PathTarget[]): boolean => {
    const since = Math.min(...failingOf(all).map((target) => stateOf(target)!.failingSince));
    return all.every((target) => (stateOf(target)?.answeredAt ?? 0) < since);
  };
  return { failingOf, isSilent };
};

/**
 * Returns the containers of one network on one node that are out of reach: all of them if nothing answers, also those that
 * were not tried. Otherwise those that have stopped answering.
 */
export const silentOf = (
  path: readonly PathTarget[],
  stateOf: (target: PathTarget) => PathState | undefined,
  now: number,
): readonly PathTarget[] => {
  const { failingOf, isSilent } = failuresAt(stateOf, now);
  const failing = failingOf(path);
  if (failing.length > 0 && isSilent(path)) return path;
  return failing.filter((target) => stateOf(target)!.answeredAt > 0);
};

/**
 * Returns the reasons of all failures: nothing on other nodes answers, nothing on one node, nothing on one network of a
 * node, or single containers. A container that has never answered, while others on its network and node do, may refuse
 * pings, so it is left out.
 */
export const problemsOf = (
  targets: readonly PathTarget[],
  stateOf: (target: PathTarget) => PathState | undefined,
  { networks }: Pick<View, "networks">,
  sendersTo: (target: PathTarget) => readonly Task[],
  now: number,
): PathProblem[] => {
  const problem = (scope: PathScope, failing: readonly PathTarget[]): PathProblem => {
    const [{ networkId, node, name }] = failing as [PathTarget];
    const network = scope === "all" || scope === "node" ? undefined : networks.get(networkId);
    const ends = { node: scope === "all" ? "" : node, from: sendersTo(failing[0]!)[0]?.name ?? "", to: name };
    return { scope, network: network && objectName(network), ...ends, silent: failing.length };
  };
  const { failingOf, isSilent } = failuresAt(stateOf, now);
  const ofNetwork = (all: readonly PathTarget[]): PathProblem[] => {
    const failing = failingOf(all);
    if (failing.length === 0) return [];
    if (isSilent(all)) return [problem("network", failing)];
    return failing.filter((target) => stateOf(target)!.answeredAt > 0).map((target) => problem("container", [target]));
  };
  const byNode = Map.groupBy(targets, ({ node }) => node);
  const silentNodes = [...byNode].filter(([, all]) => failingOf(all).length > 0 && isSilent(all));
  if (silentNodes.length > 1 && silentNodes.length === byNode.size) return [problem("all", failingOf(targets))];
  return [...byNode].flatMap(([node, all]) => {
    if (silentNodes.some(([silent]) => silent === node)) return [problem("node", failingOf(all))];
    return [...Map.groupBy(all, ({ networkId }) => networkId).values()].flatMap(ofNetwork);
  });
};
