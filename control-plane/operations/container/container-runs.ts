// Starts, stops and removes standalone containers. Each start begins a new run of the same task: with its files, but new
// processes. It gets the addresses of the last run again if they are free.

import { fieldError, TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { parseSignal } from "#base/signal.ts";
import { isSameName } from "#base/text/same-name.ts";
import { allocatePorts } from "#control-plane/allocator/ports.ts";
import { checkAddressShare, checkWorkerUpdate } from "#control-plane/operations/networks/worker-limits.ts";
import { checkTaskEnforceable } from "#control-plane/operations/policy/enforceable.ts";
import { refuseNameOfPeer } from "#control-plane/operations/policy/shared-names.ts";
import { resolveTask, store } from "#control-plane/operations/references.ts";
import { refuseProxyPorts } from "#control-plane/operations/routes/checks.ts";
import { withoutUnsupported } from "#control-plane/operations/services/cgroup-features.ts";
import { refusePrivileged } from "#control-plane/operations/services/privileged.ts";
import { endTask } from "#control-plane/orchestrator/apply.ts";
import { isDispensable } from "#control-plane/orchestrator/reap.ts";
import { reservedBy } from "#control-plane/scheduler/candidate.ts";
import { memoryText } from "#control-plane/scheduler/filters.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type {
  RemoveContainerRequest,
  RestartContainerRequest,
  StartContainerRequest,
  StopContainerRequest,
  UpdateContainerRequest,
} from "#proto/gen/control.ts";
import { Resources, ServiceSpec, type StopConfig, type Task, TaskState } from "#proto/gen/types.ts";
import { checkNotPaused, isAtRest, isAutoRemoved, isOnlyCreated } from "#proto/model/container.ts";
import { isLost, reservableMemory } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { portRefusal } from "#proto/model/port-refusal.ts";
import { hasEnded, isAssigned, isStandalone, isWanted } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import { containerRestart } from "#specs/policies.ts";
import { restricts } from "#specs/policy/workload.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { checkFree, checkNode, nextRun, place } from "./begin-run.ts";
import { refuseTakenName } from "./containers.ts";
import { checkLinks, followRename, withoutLink } from "./links.ts";

/** Finds a standalone container by name, id or unique id prefix. */
const resolveContainer = (tx: ReadTx, ref: string): Task => {
  const task = resolveTask(tx, ref);
  if (isStandalone(task)) return task;
  throw fieldError(
    "conflict",
    "container",
    `${task.name} is a task of service ${task.serviceName}, which would replace it`,
    `Scale the service (tsctl service scale ${task.serviceName}=N), or remove the service`,
  );
};

/** Throws `conflict` if the task's node is down: nothing can stop the task then. */
const checkReachable = (tx: ReadTx, task: Task): void => {
  const node = tx.get("node", task.nodeId);
  if (node === undefined || !isLost(node)) return;
  const name = nodeNameOr(node, task.nodeId);
  throw new TswarmError(
    "conflict",
    `${task.name} is on node ${name}, which is down. Bring the node back, or remove it: tsctl node rm --force ${name}`,
  );
};

const refuseRemoved = (task: Task): void => {
  if (task.desiredState === TaskState.TASK_REMOVE)
    throw fieldError("conflict", "container", `${task.name} is being removed`, "Create another one with `tsctl run`");
};

/**
 * Begins a run of a container that has ended, was only created, or is being stopped. Does nothing if it runs. Throws
 * TswarmError: not_found, conflict (address or port in use, node accepts no tasks, being removed, paused, link),
 * unavailable (node not ready), forbidden (needs allow-privileged).
 */
export const startContainer = (tx: Tx, ctx: WriteContext, input: StartContainerRequest): Task => {
  const task = resolveContainer(tx, input.ref);
  refuseRemoved(task);
  checkNotPaused(task);
  const isStarted = !isAtRest(task);
  if (isStarted && isWanted(task)) return task;
  return isStarted ? runAgain(tx, ctx, task) : startOnNode(tx, ctx, nextRun(task, ctx, input.awaitAttach));
};

/** Treats a refused start like one that has failed on the node: the container keeps the reason or, with `--rm`, is removed. */
export const recordRefusedStart = (tx: Tx, ref: string, refusal: TswarmError): void => {
  const task = resolveTask(tx, ref);
  if (!isAtRest(task)) return;
  const startRefusal = portRefusal(task, refusal) ?? refusal.issues[0]?.reason ?? refusal.message;
  if (isAutoRemoved(task)) tx.delete("task", task.id);
  else if (startRefusal !== task.startRefusal) tx.put("task", { ...task, startRefusal });
};

/** The container stops, and starts again with the same addresses and ports. */
const runAgain = (tx: Tx, ctx: WriteContext, task: Task, stop?: StopConfig): Task => {
  checkReachable(tx, task);
  checkLinks(tx, task, task.nodeId);
  const next = nextRun(task, ctx, false);
  return store(tx, "task", { ...next, stop, status: { ...next.status!, state: TaskState.TASK_ASSIGNED } });
};

const startOnNode = (tx: Tx, ctx: WriteContext, stopped: Task): Task => {
  // No program is left that knows peers on former networks.
  const task = { ...stopped, formerEncryptedSubnets: [] };
  const { nodeId, requestedPorts, spec, id } = task;
  // The cluster may have stopped allowing its settings while it did not run.
  refusePrivileged(tx, spec);
  if (task.byWorker) checkAddressShare(tx, task);
  refuseProxyPorts(tx, task.name, requestedPorts);
  if (nodeId === "") return store(tx, "task", task);
  const node = tx.get("node", nodeId);
  if (node === undefined)
    throw fieldError("conflict", "container", `the node of ${task.name} was removed`, "Create the container again");
  checkNode(node);
  const ports = allocatePorts(tx, { ports: requestedPorts }, [], id);
  checkFree(tx, node, ports);
  const started = place(tx, ctx, task, node);
  if (isAssigned(started)) return started;
  const reason = started.status?.error || "its node can't run it now";
  const image = spec?.container?.image ?? "";
  throw new TswarmError("conflict", `${task.name} (${image}) can't start: ${reason}`);
};

const stopConfig = ({ graceMs, signal }: Omit<StopContainerRequest, "ref">): StopConfig | undefined => {
  if (signal !== "" && parseSignal(signal) === undefined)
    throw fieldError("invalid", "signal", `"${signal}" is not a signal`, "Use a name such as SIGTERM, or a number");
  return graceMs === undefined && signal === "" ? undefined : { signal, ...(graceMs === undefined ? {} : { graceMs }) };
};

/** Stops a container and starts it again. Starts one that does not run. Throws as `startContainer`. */
export const restartContainer = (tx: Tx, ctx: WriteContext, input: RestartContainerRequest): Task => {
  const task = resolveContainer(tx, input.ref);
  const stop = stopConfig(input);
  refuseRemoved(task);
  if (isOnlyCreated(task) || hasEnded(task)) return startOnNode(tx, ctx, nextRun(task, ctx, false));
  return isAssigned(task) ? runAgain(tx, ctx, task, stop) : task;
};

/**
 * Stops a standalone container. Does nothing if it has ended already, or was never started. Throws TswarmError:
 * not_found, invalid (signal), conflict (waits for a node, node down).
 */
export const stopContainer = (tx: Tx, _ctx: WriteContext, input: StopContainerRequest): Task => {
  const task = resolveContainer(tx, input.ref);
  const stop = stopConfig(input);
  if (hasEnded(task) || isOnlyCreated(task)) return task;
  if (!isAssigned(task))
    throw fieldError(
      "conflict",
      "container",
      `${task.name} has not started yet${task.status?.error ? `: ${task.status.error}` : ""}`,
      `Remove it (tsctl rm ${task.name})`,
    );
  checkReachable(tx, task);
  endTask(tx, { ...task, stop }, TaskState.TASK_SHUTDOWN);
  return tx.get("task", task.id)!;
};

/**
 * Removes a standalone container, or a task from the history of a service. With `force`, a running one is killed first and removed when it has ended. Throws
 * TswarmError: not_found, conflict (it is running, its node is down).
 */
export const removeContainer = (tx: Tx, _ctx: WriteContext, input: RemoveContainerRequest): Task => {
  const found = resolveTask(tx, input.ref);
  const task = isDispensable(tx, found) ? found : resolveContainer(tx, found.id);
  if (hasEnded(task) || !isAssigned(task) || isOnlyCreated(task)) {
    tx.delete("task", task.id);
    return task;
  }
  if (!input.force)
    throw fieldError(
      "conflict",
      "container",
      `${task.name} has not ended`,
      `Stop it first (tsctl stop ${task.name}), or use --force`,
    );
  // A client must not get its access back when its node returns.
  if (!isVpnClient(task)) checkReachable(tx, task);
  endTask(tx, { ...task, stop: { signal: "SIGKILL", graceMs: 0 } }, TaskState.TASK_REMOVE);
  return task;
};

/** Returns the reservations with another amount of memory. Throws `exhausted` if other tasks have reserved it. */
const reserveMemory = (tx: ReadTx, task: Task, memoryBytes: number): Resources => {
  const { reservations } = task.spec!;
  const node = tx.get("node", task.nodeId);
  if (node !== undefined && memoryBytes > (reservations?.memoryBytes ?? 0)) {
    const others = reservedBy(tx.tasksOfNode(node.id).filter(({ id }) => id !== task.id));
    const free = Math.max(0, reservableMemory(node) - others.memoryBytes);
    if (memoryBytes > free) {
      const reason = `node ${nodeNameOr(node, node.id)} has only ${memoryText(free)} that others have not reserved`;
      throw fieldError("exhausted", "task.reservations.memoryBytes", reason, "Reserve less");
    }
  }
  return Resources.fromPartial({ ...reservations, memoryBytes });
};

/**
 * Changes the name, limits, reserved memory, links, network policy and restart policy of a container. Its agent applies
 * them while it runs. Throws TswarmError: not_found, invalid, name_conflict, exhausted.
 */
export const updateContainer = (tx: Tx, _ctx: WriteContext, input: UpdateContainerRequest): Task => {
  const task = resolveContainer(tx, input.ref);
  const name = input.name || task.name;
  if (!isSameName(name, task.name)) refuseTakenName(tx, name, homeOf(task));
  const { limits, reservations, container, restart } = task.spec!;
  const { nanoCpus, memoryBytes, pids, memoryReservationBytes: reserved } = input;
  const given = {
    ...(nanoCpus === undefined ? {} : { nanoCpus }),
    ...(memoryBytes === undefined ? {} : { memoryBytes }),
    ...(pids === undefined ? {} : { pids }),
  };
  if (task.runsAs !== undefined && input.policy !== undefined && !sameData(input.policy, task.spec!.policy))
    throw fieldError("invalid", "policy", `${task.name} has the policy of its service`, "Change it there");
  const policy = input.policy ?? task.spec!.policy;
  const spec = {
    ...task.spec!,
    policy: restricts(policy) || policy?.mode ? policy : undefined,
    ingressBits: (input.ingressBits ?? task.spec!.ingressBits) || undefined,
    egressBits: (input.egressBits ?? task.spec!.egressBits) || undefined,
    limits: Resources.fromPartial({ ...limits, ...given }),
    reservations: reserved === undefined ? reservations : reserveMemory(tx, task, reserved),
    networks: input.removeLink === undefined ? task.spec!.networks : withoutLink(tx, task, input.removeLink),
    restart: input.restart === undefined ? restart : containerRestart(input.restart),
    container: {
      ...container!,
      memorySwapBytes: input.memorySwapBytes ?? container!.memorySwapBytes,
      cpuShares: input.cpuShares ?? container!.cpuShares,
      diskWeight: input.diskWeight ?? container!.diskWeight,
      cpusetCpus: input.cpusetCpus ?? container!.cpusetCpus,
      cpusetMems: input.cpusetMems ?? container!.cpusetMems,
      dockerSettings: input.dockerSettings ?? container!.dockerSettings,
    },
  };
  checkServiceSpec(
    ServiceSpec.fromPartial({ annotations: { name }, replicas: 1, task: { ...spec, policy } }),
    "container",
  );
  spec.container = withoutUnsupported(spec.container, tx.get("node", task.nodeId));
  const next = { ...task, name, spec };
  if (input.policy || input.ingressBits || input.egressBits) checkTaskEnforceable(tx, next);
  if (task.byWorker) checkWorkerUpdate(next);
  if (name !== task.name) refuseNameOfPeer(tx, next);
  if (name !== task.name) followRename(tx, task, name);
  if (!sameData(next, task)) tx.put("task", next);
  return next;
};
