// Which planned changes may be behind the stop of a task. The answer follows from what users and hosts have asked for, and never
// from the reasons that the orchestrator records.
import { isDeepStrictEqual } from "node:util";
import type { StateEvent } from "#control-plane/state/types.ts";
import { MovePhase, NodeAvailability, RestorePhase, type Task, type TaskSpec } from "#proto/gen/types.ts";
import { isWanted, isWithdrawn } from "#proto/model/task.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import type { Decision } from "#test-cluster/simulators/control-plane/budget/decisions.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { Commit } from "#test-cluster/simulators/control-plane/reference.ts";

export type Cause =
  | "update"
  | "drain"
  | "drain deadline"
  | "rebalance"
  | "shutdown"
  | "constraint"
  | "exclusion of all nodes"
  | "volume move"
  | "backup"
  | "restore"
  | "unasked change";

/** The settings by which the versions of simulated users and operators differ. */
const versionOf = (spec: TaskSpec | undefined): unknown => [
  spec?.container?.imageDigest,
  spec?.container?.env,
  spec?.container?.command,
  spec?.container?.args,
  spec?.container?.secrets,
  spec?.placement?.constraints,
  spec?.placement?.avoid,
  spec?.placement?.maxReplicasPerNode,
  spec?.container?.mounts,
  spec?.reservations?.nanoCpus,
  spec?.forceUpdate,
];

export const isSameVersion = (a: TaskSpec | undefined, b: TaskSpec | undefined): boolean =>
  isDeepStrictEqual(versionOf(a), versionOf(b));

/** Work on a volume writes its record in the command that stops the tasks. */
const workOnVolume = ({ nodeId, expanded, spec }: Task, { table, object }: StateEvent): Cause[] => {
  const uses = (volume: string): boolean =>
    (expanded ?? spec!.container!).mounts.some(({ source }) => source === volume);
  if (table === "backup" && object.holdsTasks && object.nodeId === nodeId && uses(object.volume)) return ["backup"];
  if (table === "restore" && object.phase === RestorePhase.RESTORE_SWITCHING)
    return object.replacedNodeIds.includes(nodeId) && uses(object.volume) ? ["restore"] : [];
  if (table !== "move" || !object.volumes.some(uses)) return [];
  const leftNodeId = object.phase === MovePhase.MOVE_CANCELLING ? object.toNodeId : object.fromNodeId;
  return leftNodeId === nodeId ? ["volume move"] : [];
};

/** Whether the managers stop the task with this change: for good, or in place for a backup. */
export const isStop = (task: Task, previous: Task, { events }: Decision): boolean => {
  if (!isWanted(previous)) return false;
  const isWithdrawal = isWithdrawn(task.status) && !isWithdrawn(previous.status);
  return !isWanted(task) || (isWithdrawal && events.some((event) => workOnVolume(task, event).includes("backup")));
};

export class Causes {
  readonly #hosts: readonly Pick<SimHost, "nodeId" | "isShuttingDown">[];
  /** Who has asked for the move of a task to another node, by its id. */
  readonly #moves = new Map<string, Cause>();

  constructor(hosts: readonly Pick<SimHost, "nodeId" | "isShuttingDown">[]) {
    this.#hosts = hosts;
  }

  committed({ command, batch }: Commit): void {
    for (const { table, object: task, previous } of batch.events) {
      if (table !== "task" || previous === undefined) continue;
      if (task.moveTo === "" || task.moveTo === task.nodeId) this.#moves.delete(task.id);
      else if (command.author !== undefined) this.#moves.set(task.id, "rebalance");
      else if (this.#hosts.some((host) => host.nodeId === task.nodeId && host.isShuttingDown))
        this.#moves.set(task.id, "shutdown");
    }
  }

  /** Has at least one element. */
  of(task: Task, decision: Decision): Cause[] {
    const work = decision.events.flatMap((event) => workOnVolume(task, event));
    if (work.length > 0) return work;
    const causes: Cause[] = [];
    if (!isSameVersion(task.spec, decision.get("service", task.serviceId)?.spec?.task)) causes.push("update");
    const node = decision.get("node", task.nodeId);
    if (node?.spec?.availability === NodeAvailability.DRAIN)
      causes.push(node.drainDeadline > 0 && node.drainDeadline <= decision.time ? "drain deadline" : "drain");
    const fits = ({ nodeId }: { readonly nodeId: string }): boolean => {
      const other = decision.get("node", nodeId);
      return other !== undefined && matchesConstraints(other, task.spec?.placement?.constraints ?? []);
    };
    if (node && !fits(task)) causes.push(this.#hosts.some(fits) ? "constraint" : "exclusion of all nodes");
    if (this.#moves.has(task.id)) causes.push(this.#moves.get(task.id)!);
    return causes.length > 0 ? causes : ["unasked change"];
  }
}
