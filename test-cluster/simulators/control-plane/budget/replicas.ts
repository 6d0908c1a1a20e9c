// Follows which replicas serve and which are missing, by what the agents have reported.

import type { State } from "#control-plane/state/types.ts";
import { HealthState, type Node, NodeState, type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isStoppedForBackup, isWanted } from "#proto/model/task.ts";
import type { Cause } from "#test-cluster/simulators/control-plane/budget/causes.ts";
import type { Commit } from "#test-cluster/simulators/control-plane/reference.ts";

const LONGEST_MONITOR_MS = 30_000;

export type Replica = {
  readonly name: string;
  readonly slot: number;
  tasks: readonly Task[];
  hadNode: boolean;
  /** Its tasks that have ended by themselves, also deleted ones, by id. */
  readonly failures: Map<string, Task>;
  /** Present while it is missing: the index of the command that has made it so. */
  missingIndex?: number;
  /** When it went missing (ms). Serving for less than the monitor time does not reset this. */
  downSince?: number;
  servesSince?: number;
  /** Present while it is missing after a planned change has stopped it. */
  stoppedBy?: readonly Cause[];
  /** It is missing, and a task that should have brought it back has ended or was lost. */
  hasSetback?: boolean;
};

const mayRun = ({ id }: Task, node: Node | undefined): boolean => {
  const silence = node?.status?.silence;
  if (silence !== undefined) return silence.hostAnswers && !silence.silentTasks.includes(id);
  return node !== undefined && node.status?.state !== NodeState.NODE_DOWN;
};

export const serves = (task: Task, node: Node | undefined): boolean =>
  task.desiredState === TaskState.TASK_RUNNING &&
  task.status?.state === TaskState.TASK_RUNNING &&
  task.status.pid !== 0 &&
  task.status.health?.state !== HealthState.HEALTH_UNHEALTHY &&
  mayRun(task, node);

const hasEndedByItself = ({ status }: Task): boolean =>
  [TaskState.TASK_COMPLETE, TaskState.TASK_FAILED, TaskState.TASK_REJECTED].some((state) => state === status?.state);

export class Replicas {
  readonly #state: State;
  /** By service id and slot. */
  readonly #services = new Map<string, Map<number, Replica>>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Without canaries, and without the slots that the service no longer wants. */
  of(serviceId: string): Replica[] {
    return [...(this.#services.get(serviceId)?.values() ?? [])];
  }

  committed(commit: Commit): void {
    const touched = commit.batch.events.flatMap(({ table, object }) => {
      if (table === "node") return this.#state.tasksOfNode(object.id);
      return table === "task" ? [object] : [];
    });
    for (const [id, tasks] of Map.groupBy(touched, ({ serviceId }) => serviceId)) {
      const service = this.#state.get("service", id);
      if (service === undefined) continue;
      const replicas = this.#services.get(id) ?? new Map<number, Replica>();
      this.#services.set(id, replicas);
      const slots = Map.groupBy(this.#state.tasksOfService(id), ({ slot }) => slot);
      for (const { slot, name } of tasks) {
        const replica: Replica = replicas.get(slot) ?? { name, slot, tasks: [], hadNode: false, failures: new Map() };
        replica.tasks = slots.get(slot) ?? [];
        replicas.set(slot, replica);
        if (replica.tasks.some((task) => this.#fillsSlot(task))) this.#follow(replica, service, commit);
        else replicas.delete(slot);
      }
    }
  }

  /** A global service has no replica for a node that is down. */
  #fillsSlot({ desiredState, isCanary, fixedNodeId }: Task): boolean {
    if (isCanary || desiredState > TaskState.TASK_COMPLETE) return false;
    const nodeState = this.#state.get("node", fixedNodeId)?.status?.state ?? NodeState.NODE_DOWN;
    return fixedNodeId === "" || nodeState !== NodeState.NODE_DOWN;
  }

  #follow(replica: Replica, { spec }: Service, { command, batch }: Commit): void {
    const { tasks, failures } = replica;
    const wanted = tasks.filter(isWanted);
    const nodeOf = ({ nodeId }: Task): Node | undefined => this.#state.get("node", nodeId);
    replica.hadNode ||= wanted.some(({ nodeId }) => nodeId !== "");
    for (const task of tasks.filter(hasEndedByItself)) failures.set(task.id, task);
    const hasSucceeded = ({ desiredState, status }: Task): boolean =>
      desiredState === TaskState.TASK_COMPLETE && status?.state === TaskState.TASK_COMPLETE;
    const isDone = wanted.length === 0 && tasks.some(hasSucceeded);
    if (isDone || wanted.some((task) => serves(task, nodeOf(task)))) {
      replica.servesSince ??= command.time;
      replica.missingIndex = replica.stoppedBy = replica.hasSetback = undefined;
      return;
    }
    const servedMs = command.time - (replica.servesSince ?? Number.POSITIVE_INFINITY);
    if (servedMs >= Math.min(spec!.update!.monitorMs, LONGEST_MONITOR_MS)) replica.downSince = undefined;
    replica.servesSince = undefined;
    replica.downSince ??= command.time;
    if (replica.hadNode) replica.missingIndex ??= batch.index;
    const isCutOff = (task: Task): boolean =>
      task.nodeId !== "" && nodeOf(task)?.status?.state !== NodeState.NODE_READY;
    const hasRun = ({ status }: Task): boolean =>
      status!.state >= TaskState.TASK_RUNNING || (status!.restarts > 0 && !isStoppedForBackup(status));
    replica.hasSetback ||= wanted.some((task) => hasRun(task) || isCutOff(task));
  }
}
