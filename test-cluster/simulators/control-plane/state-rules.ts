// Checks properties of the state after each command, from the events of the reference state.

import type { State, StateEvent } from "#control-plane/state/types.ts";
import {
  type Node,
  NodeState,
  RestartCondition,
  type Service,
  ServiceMode,
  type Task,
  TaskState,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { hasEnded, isLeaving, isLive, isRunning, observed } from "#proto/model/task.ts";
import { ClaimChecks } from "#test-cluster/simulators/control-plane/claims.ts";
import { hasData } from "#test-cluster/simulators/control-plane/has-data.ts";
import type { Commit } from "#test-cluster/simulators/control-plane/reference.ts";

const mayOverlap = (service: Service | undefined): boolean =>
  [service?.spec, service?.previousSpec].some(
    (spec) =>
      [spec?.update, spec?.rollback].some((config) => config?.order === UpdateOrder.START_FIRST) ||
      (!spec?.update?.order && Boolean(spec?.routes.length) && spec!.task!.container!.mounts.length === 0),
  );

/**
 * The number of recent versions that the leader may not have seen when it made a decision. Only the versions of written
 * objects are checked when a command is applied, not of those that were read.
 */
const IN_FLIGHT = 20;

type TaskEvent = Extract<StateEvent, { table: "task" }>;

export class StateRules {
  /**
   * For each task, the other tasks of its slot that may run at the same time: those on lost nodes, or with start-first
   * updates.
   */
  readonly allowedOverlaps = new Map<string, Set<string>>();
  /** The `op` labels and environment variables of everything that was ever committed. */
  readonly marks = new Set<string>();
  readonly #claims: ClaimChecks;
  readonly #state: State;
  readonly #violate: (property: string, detail: string) => void;
  /** The ids of deleted tasks. They must not be reused. */
  readonly #deleted = new Set<string>();

  constructor(state: State, violate: (property: string, detail: string) => void) {
    this.#state = state;
    this.#violate = violate;
    this.#claims = new ClaimChecks(violate);
  }

  committed({ command, batch }: Commit): void {
    this.#versions({ command, batch });
    this.#claims.update(batch.events, command.time);
    for (const event of batch.events) {
      this.#mark(event);
      if (event.table === "task") this.#task(event);
    }
  }

  #versions({ command, batch }: Commit): void {
    if (command.changes.length !== batch.events.length)
      this.#violate(
        "a command is applied as a whole",
        `${batch.index}: ${batch.events.length} of ${command.changes.length} changes`,
      );
    for (const [i, { ifVersion, table, id }] of command.changes.entries()) {
      const { previous } = batch.events[i]!;
      const version = previous?.meta?.version ?? 0;
      if (version !== ifVersion)
        this.#violate(
          "no write overwrites an unseen version",
          `${table}/${id}: read at version ${ifVersion}, overwritten at version ${version}`,
        );
    }
  }

  #mark({ table, object, action }: StateEvent): void {
    if (action === "remove") return;
    const note = (mark: string | undefined): void => void (mark !== undefined && this.marks.add(mark));
    if (table === "service") note((object as Service).spec?.task?.container?.env.op);
    if (table === "task") note((object as Task).spec?.container?.env.op);
    if (table === "network" || table === "node")
      note((object as { spec?: { annotations?: { labels: Record<string, string> } } }).spec?.annotations?.labels.op);
  }

  #task({ object: task, previous, action }: TaskEvent): void {
    if (this.#deleted.has(task.id)) this.#violate("ids are not reused", `task ${task.id}`);
    if (action === "remove") {
      this.#deleted.add(task.id);
      this.allowedOverlaps.delete(task.id);
      // If the node was removed, the task is orphaned in the same command.
      if (
        task.nodeId !== "" &&
        !hasEnded(task) &&
        !isOnlyCreated(task) &&
        this.#state.get("node", task.nodeId) !== undefined
      )
        this.#violate("only ended tasks are deleted", task.id);
      return;
    }
    const isSameRun = previous?.run === task.run;
    if (isSameRun && observed(task) < observed(previous) && task.status?.restarts === previous.status?.restarts)
      this.#violate("states never go back", `task ${task.id}: ${previous.status?.state} to ${observed(task)}`);
    // The one exception: a task whose agent was never told to stop it may be kept when its node returns, or if it
    // has succeeded meanwhile.
    const isKept =
      previous?.revocable === true &&
      previous.desiredState === TaskState.TASK_SHUTDOWN &&
      task.desiredState === TaskState.TASK_RUNNING &&
      (!hasEnded(task) || observed(task) === TaskState.TASK_COMPLETE);
    if (isSameRun && task.desiredState < previous.desiredState && !isKept)
      this.#violate(
        "desired states never go back",
        `task ${task.id}: ${previous.desiredState} to ${task.desiredState}`,
      );
    if (previous !== undefined && previous.nodeId !== "" && previous.nodeId !== task.nodeId)
      this.#violate("a task has one node", `task ${task.id}: moved from ${previous.nodeId} to ${task.nodeId}`);
    if (task.serviceId === "") return;
    if (task.desiredState === TaskState.TASK_RUNNING && previous?.desiredState !== TaskState.TASK_RUNNING && !isKept)
      this.#checkStart(task);
    if (task.desiredState === TaskState.TASK_SHUTDOWN && previous !== undefined && isRunning(previous))
      this.#checkStop(task);
  }

  #isNew(object: Node | Service | undefined): boolean {
    return object !== undefined && this.#state.index - (object.meta?.version ?? 0) <= IN_FLIGHT;
  }

  /**
   * The task's agent can't report its end, and the documented time has passed (docs/reference/node-states.md). Whether
   * that justifies a replacement is for working-containers.ts to judge.
   */
  #isOutOfReach(task: Task): boolean {
    const { nodeId, serviceId } = task;
    const state = this.#state.get("node", nodeId)?.status?.state ?? NodeState.NODE_DOWN;
    if (state !== NodeState.NODE_DISCONNECTED) return state === NodeState.NODE_DOWN;
    const isReplica = this.#state.get("service", serviceId)?.spec?.serviceMode === ServiceMode.REPLICATED;
    return isReplica && !hasData(task);
  }

  #checkStart(task: Task): void {
    // The update order may have changed while the command was in flight.
    const service = this.#state.get("service", task.serviceId);
    const overlap = mayOverlap(service) || this.#isNew(service);
    const beside = new Set<string>();
    for (const other of this.#state.tasksOfService(task.serviceId)) {
      if (other.id === task.id || other.slot !== task.slot || hasEnded(other)) continue;
      const node = this.#state.get("node", other.nodeId);
      const lost = this.#isOutOfReach(other) || this.#isNew(node);
      const mayLinger = mayOverlap(service) && service!.spec!.routes.length > 0;
      if (isLeaving(other) && !lost && !mayLinger)
        this.#violate("a task stops before its replacement starts", `${task.id} started before ${other.id} had ended`);
      const movesBack = other.moveReason?.code === "respread" || task.createReason?.code === "respread";
      if (lost || mayLinger || ((overlap || movesBack) && isLive(other))) beside.add(other.id);
    }
    this.allowedOverlaps.set(task.id, beside);
  }

  /** With start-first updates, a running task without data may only stop when another task runs in its slot. */
  #checkStop(task: Task): void {
    const service = this.#state.get("service", task.serviceId);
    const order = service?.spec?.update?.order;
    if (service === undefined || service.pendingDelete || order !== UpdateOrder.START_FIRST) return;
    if (service.spec?.rollback?.order !== UpdateOrder.START_FIRST || hasData(task)) return;
    // Tasks that must not be restarted are ended, not replaced.
    if (task.spec?.restart?.condition !== RestartCondition.RESTART_ANY) return;
    const node = this.#state.get("node", task.nodeId);
    if (hasEnded(task) || this.#isOutOfReach(task) || this.#isNew(node) || this.#isNew(service)) return;
    const runs = (other: Task): boolean => other.slot === task.slot && other.id !== task.id && isRunning(other);
    if (!this.#state.tasksOfService(task.serviceId).some(runs))
      this.#violate("start-first: the old task stays until the new one runs", `task ${task.id}`);
  }
}
