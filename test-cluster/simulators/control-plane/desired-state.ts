// Checks, after all faults have ended, whether the cluster has reached its desired state. Each difference is one line
// of text.

import { allocate } from "#control-plane/allocator/allocate.ts";
import { nodeView } from "#control-plane/nodes/view/testing/node-view.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import { createState } from "#control-plane/state/state.ts";
import { hashState } from "#control-plane/state/testing/hash.ts";
import type { State } from "#control-plane/state/types.ts";
import { Assignment } from "#proto/gen/dispatcher.ts";
import { NodeRole, NodeState, RestartCondition, type Service, type Task, UpdateState } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { isUpdateSuspended } from "#proto/model/revision.ts";
import { hasEnded, isRunning } from "#proto/model/task.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import { EPOCH } from "#test-cluster/simulators/control-plane/world.ts";

export type DesiredStateInput = {
  readonly state: State;
  readonly hosts: readonly SimHost[];
  readonly managers: readonly SimManager[];
  readonly nowMs: number;
};

const MOVING: readonly number[] = [UpdateState.UPDATE_UPDATING, UpdateState.UPDATE_ROLLBACK_STARTED];

const bare = (address: string): string => address.split("/")[0]!;
const addressesOf = (task: Task): string[] =>
  task.attachments.flatMap(({ networkId, ipv4, ipv6 }) =>
    [ipv4, ipv6].filter((a) => a !== "").map((a) => `${networkId} ${bare(a)}`),
  );

function* services(state: State): Generator<string> {
  for (const service of state.all("service")) {
    const name = objectName(service);
    if (service.pendingDelete) yield `service ${name} has not been removed yet`;
    const tasks = state.tasksOfService(service.id);
    const running = tasks.filter(isRunning);
    const wanted = service.spec?.replicas ?? 0;
    const mayEnd =
      tasks.some((t) => t.spec?.restart?.condition !== RestartCondition.RESTART_ANY) || endsByItself(service);
    if (mayEnd ? running.length > wanted : running.length !== wanted)
      yield `service ${name} has ${running.length} of ${wanted} tasks running`;
    if (new Set(running.map((task) => task.slot)).size !== running.length)
      yield `service ${name} runs two tasks in one slot`;
    for (const task of tasks)
      if (!hasEnded(task) && !isRunning(task))
        yield `task ${task.id} (${task.name}) is in state ${task.status?.state}, desired ${task.desiredState}: ${task.status?.error}`;
    if (MOVING.includes(service.updateStatus?.state ?? 0) && !mayEnd && !isUpdateSuspended(service))
      yield `service ${name} has not finished its rollout`;
  }
}

const endsByItself = ({ spec }: Service): boolean => spec?.task?.restart?.condition !== RestartCondition.RESTART_ANY;

function* nodesAndHosts(state: State, hosts: readonly SimHost[]): Generator<string> {
  const nodes = new Map(hosts.map((host) => [host.nodeId, host]));
  for (const node of state.all("node")) {
    if (node.status?.state !== NodeState.NODE_READY) yield `node ${node.id} is not ready`;
    if (!nodes.has(node.id)) yield `node ${node.id} has no host`;
  }
  for (const host of hosts) {
    if (state.get("node", host.nodeId) === undefined) {
      yield `${host.name} is not registered as a node`;
      continue;
    }
    const tasks = state.tasksOfNode(host.nodeId).filter((task) => !hasEnded(task) && !isOnlyCreated(task));
    const wanted = tasks.map(({ id }) => id).sort();
    const runs = [...host.containers.values()].filter((c) => c.state === "running").map(({ id }) => id);
    if (runs.sort().join() !== wanted.join()) yield `${host.name} runs ${runs}; desired: ${wanted}`;
    const actual = [...host.attachedTasks.values()].flatMap(addressesOf).sort();
    const desired = tasks.flatMap(addressesOf).sort();
    if (actual.join() !== desired.join()) yield `${host.name} has the addresses ${actual}; desired: ${desired}`;
    const view = host.instance?.kept.current();
    const current = nodeView(state, host.nodeId);
    const encode = (item: Assignment | undefined): string =>
      item === undefined ? "" : Buffer.from(Assignment.encode(item).finish()).toString("latin1");
    for (const [key, item] of current)
      if (encode(view?.items.get(key)) !== encode(item)) yield `the view of ${host.name} lacks ${key}`;
    for (const key of view?.items.keys() ?? [])
      if (!current.has(key)) yield `the view of ${host.name} still has ${key}`;
  }
}

function* addresses(state: State): Generator<string> {
  if (state.count("lease") > 0) yield `${state.count("lease")} addresses are still in quarantine`;
  for (const network of state.all("network")) {
    const holders = new Set<string>();
    for (const { gateway, reserved } of network.subnets)
      for (const a of [gateway, ...Object.values(reserved)]) if (a !== "") holders.add(bare(a));
    for (const { ingress } of state.all("node"))
      if (ingress?.networkId === network.id) for (const a of [ingress.ipv4, ingress.ipv6]) if (a !== "") holders.add(a);
    for (const service of state.all("service"))
      for (const { networkId, ipv4, ipv6 } of service.vips)
        if (networkId === network.id) for (const a of [ipv4, ipv6]) if (a !== "") holders.add(a);
    for (const task of state.all("task"))
      if (!hasEnded(task))
        for (const a of addressesOf(task)) if (a.startsWith(`${network.id} `)) holders.add(a.split(" ")[1]!);
    const held = [...state.heldAddresses(network.id)].sort();
    if (held.join() !== [...holders].sort().join())
      yield `network ${specName(network.spec)}: the state has ${held} allocated, its objects use ${[...holders].sort()}`;
  }
}

function* managersAgree(state: State, managers: readonly SimManager[]): Generator<string> {
  const hash = hashState(state);
  for (const manager of managers)
    if (!manager.removed && (!manager.alive || hashState(manager.instance!.replicated.state) !== hash))
      yield `the state of the manager on ${manager.host} differs`;
  const again = createState();
  again.restore(state.index, [...state.snapshot()]);
  if (hashState(again) !== hash) yield "a state restored from a snapshot differs";
}

function* quorum(state: State, managers: readonly SimManager[]): Generator<string> {
  const leader = managers.find((manager) => manager.leading);
  if (leader === undefined) return yield "there is no leader";
  const wanted = [...state.all("node")].filter(({ spec }) => spec?.role === NodeRole.MANAGER).map(({ id }) => id);
  const members = leader.instance!.log!.status().members;
  const voters = members.filter(({ voter }) => voter).map(({ nodeId }) => nodeId);
  if (voters.sort().join() !== wanted.sort().join() || voters.length !== members.length)
    yield `the voters are ${voters} of ${members.length} members; desired: ${wanted}`;
  const alive = managers.filter((manager) => manager.alive).map(({ nodeId }) => nodeId);
  if (alive.sort().join() !== wanted.join()) yield `the running managers are ${alive}; desired: ${wanted}`;
}

/**
 * Checks that a pass over all objects finds nothing to change, so that the leader's incremental passes have missed
 * nothing.
 */
function* nothingLeft(state: State, nowMs: number): Generator<string> {
  const tx = state.begin();
  let made = 0;
  const ctx = { now: EPOCH + Math.round(nowMs), newId: () => `made${made++}` };
  orchestrate(tx, ctx, "all");
  allocate(tx, ctx);
  schedule(tx, ctx, { tasks: [...tx.all("task")].map(({ id }) => id) });
  for (const { table, id } of tx.changes()) yield `a pass over all objects still changes ${table}/${id}`;
}

/** Returns all differences from the desired state. The expensive checks only run when the cheap ones find nothing. */
export const desiredStateDifferences = ({ state, hosts, managers, nowMs }: DesiredStateInput): string[] => {
  const near = [...services(state), ...nodesAndHosts(state, hosts), ...addresses(state)];
  if (near.length > 0) return near;
  return [...quorum(state, managers), ...managersAgree(state, managers), ...nothingLeft(state, nowMs)];
};
