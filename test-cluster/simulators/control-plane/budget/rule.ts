// Checks that planned changes, however they overlap, take no more replicas away than one update may, and that what nobody asked
// for never stops the last serving replica. It calls no code of the orchestrator.
//
// A stop is judged by the crashes that were committed when the leader decided on it, and by all earlier planned stops: the
// leader has made these itself, so it must know of them even while they are in flight.

import type { State } from "#control-plane/state/types.ts";
import {
  FailureAction,
  NodeState,
  type Service,
  type Task,
  TaskState,
  type UpdateConfig,
  UpdateState,
} from "#proto/gen/types.ts";
import { isWanted } from "#proto/model/task.ts";
import {
  type Cause,
  type Causes,
  isSameVersion,
  isStop,
} from "#test-cluster/simulators/control-plane/budget/causes.ts";
import type { Decision } from "#test-cluster/simulators/control-plane/budget/decisions.ts";
import { type Replica, Replicas, serves } from "#test-cluster/simulators/control-plane/budget/replicas.ts";
import { hasData } from "#test-cluster/simulators/control-plane/has-data.ts";
import type { Commit } from "#test-cluster/simulators/control-plane/reference.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

export const WITHIN_BUDGET = "planned changes together stop no more replicas than one update may";

const BROKEN_AFTER_MS = 5 * 60_000;
const ON_VOLUMES: readonly Cause[] = ["volume move", "backup", "restore"];
const ROLLBACKS: readonly unknown[] = [UpdateState.UPDATE_ROLLBACK_STARTED, UpdateState.UPDATE_ROLLBACK_PAUSED];

/** A service at the time of a decision. */
type Situation = {
  readonly service: Service;
  readonly config: UpdateConfig;
  readonly time: number;
  readonly replicas: readonly Replica[];
  /** Without those that the command stops. */
  readonly missing: readonly Replica[];
};

const hasNoNode = ({ tasks }: Replica): boolean => tasks.filter(isWanted).every(({ nodeId }) => nodeId === "");

const isOverdue = ({ downSince, tasks }: Replica, time: number): boolean =>
  time - downSince! >= BROKEN_AFTER_MS + (tasks.find(isWanted)?.spec?.container?.health?.startPeriodMs ?? 0);

const isBroken = (replica: Replica, time: number): boolean => {
  if (!replica.tasks.some(isWanted)) return true;
  const isStranded = replica.stoppedBy !== undefined && !replica.hasSetback && hasNoNode(replica);
  return isOverdue(replica, time) && !isStranded;
};

/** An update does not wait for the end of a node's maintenance, unless the replica has data. */
const staysDrained = (replica: Replica, time: number): boolean =>
  isOverdue(replica, time) &&
  replica.stoppedBy?.some((cause) => cause !== "update") === true &&
  !replica.tasks.some(hasData);

const isAwayByPlan = (replica: Replica, time: number): boolean =>
  replica.stoppedBy !== undefined && !replica.hasSetback && !isOverdue(replica, time) && replica.tasks.some(isWanted);

/** Updates and work on volumes make sure of a node before they stop a task. Other replacements may never get one. */
const isOnItsWayBack = (replica: Replica): boolean =>
  !hasNoNode(replica) || replica.stoppedBy!.every((cause) => cause === "update" || ON_VOLUMES.includes(cause));

const toleratedFailures = ({ service, config, replicas, missing }: Situation): Replica[] => {
  const isNew = (task: Task): boolean => isSameVersion(task.spec, service.spec!.task);
  const failed = missing.filter(({ failures, hasSetback }) => hasSetback && failures.values().some(isNew));
  const ratio = config.failureAction === FailureAction.FAILURE_CONTINUE ? 1 : config.maxFailureRatio;
  return failed.length <= ratio * replicas.length ? failed : [];
};

/** The missing replicas that count against a change. */
const awaitedBy = (cause: Cause, situation: Situation): readonly Replica[] => {
  const { missing, time } = situation;
  const planned = missing.filter((replica) => isAwayByPlan(replica, time));
  switch (cause) {
    case "update": {
      const tolerated = toleratedFailures(situation);
      return missing.filter(
        (replica) => !isBroken(replica, time) && !staysDrained(replica, time) && !tolerated.includes(replica),
      );
    }
    case "drain":
    case "rebalance":
      return missing.filter((replica) => !isBroken(replica, time));
    case "shutdown":
    case "exclusion of all nodes":
      return planned.filter(isOnItsWayBack);
    case "constraint":
      return planned;
    case "restore":
      return planned.filter(({ stoppedBy }) => stoppedBy!.at(-1) !== "restore");
    default:
      return missing;
  }
};

/** The settings for rollbacks apply only to the rollback itself. */
const parallelismOf = (cause: Cause, { service, config }: Situation): number =>
  (cause === "update" ? config : service.spec!.update!).parallelism;

/** How many replicas the change may stop in one command. Those that share a volume stop together. */
const allowanceOf = (cause: Cause, situation: Situation): number => {
  const awaited = awaitedBy(cause, situation).length;
  if (cause === "drain deadline" || (awaited === 0 && ON_VOLUMES.includes(cause))) return Number.MAX_SAFE_INTEGER;
  if (cause === "backup") return 0;
  return (parallelismOf(cause, situation) || Number.MAX_SAFE_INTEGER) - awaited;
};

const namesOf = (replicas: readonly Replica[]): string =>
  replicas.map(({ name, stoppedBy }) => `${name} (${stoppedBy?.join(" or ") ?? "down"})`).join(", ");

export class BudgetRule {
  readonly #state: State;
  readonly #causes: Causes;
  readonly #replicas: Replicas;
  readonly #violate: World["violate"];

  constructor(state: State, causes: Causes, violate: World["violate"]) {
    this.#state = state;
    this.#causes = causes;
    this.#replicas = new Replicas(state);
    this.#violate = violate;
  }

  committed(commit: Commit, decision: Decision): void {
    this.#replicas.committed(commit);
    for (const { table, object, previous } of decision.events)
      if (table === "task" && previous !== undefined && isWanted(previous) && !isWanted(object))
        this.#prolong(object, decision);
    const stopped = decision.events.flatMap(({ table, object, previous }) =>
      table === "task" && previous !== undefined && this.#takesReplicaAway(object, previous, decision) ? object : [],
    );
    for (const [id, tasks] of Map.groupBy(stopped, ({ serviceId }) => serviceId)) this.#judge(id, tasks, decision);
  }

  /** A change that stops the replacement of a missing replica becomes another cause of its absence. */
  #prolong(task: Task, decision: Decision): void {
    const replica = this.#replicas.of(task.serviceId).find(({ slot }) => slot === task.slot);
    if (replica?.stoppedBy === undefined) return;
    const causes = this.#causes.of(task, decision).filter((cause) => cause !== "unasked change");
    replica.stoppedBy = [...replica.stoppedBy, ...causes];
  }

  /** The replacement of tasks on lost and silent nodes is not planned. working-containers.ts judges it. */
  #takesReplicaAway(task: Task, previous: Task, decision: Decision): boolean {
    if (!isStop(task, previous, decision)) return false;
    if (task.serviceId === "" || task.isCanary || task.serviceTraits?.isJob) return false;
    const node = decision.get("node", task.nodeId);
    if (node?.status?.state !== NodeState.NODE_READY || !serves(previous, node)) return false;
    if (this.#state.get("node", task.nodeId) === undefined) return false;
    const others = this.#state
      .tasksOfService(task.serviceId)
      .filter((other) => other.slot === task.slot && other.id !== task.id && isWanted(other));
    const isScaledDown = task.desiredState === TaskState.TASK_REMOVE && others.length === 0;
    return !isScaledDown && !others.some((other) => this.#seemsToServe(other, decision));
  }

  /** The task is still wanted, and the leader had reason to rely on it. */
  #seemsToServe(task: Task, decision: Decision): boolean {
    const { status } = decision.get("task", task.id) ?? task;
    return serves({ ...task, status }, decision.get("node", task.nodeId));
  }

  #situation(serviceId: string, stopped: readonly Task[], decision: Decision): Situation {
    const service = decision.get("service", serviceId)!;
    const { update, rollback } = service.spec!;
    const versions = [service, this.#state.get("service", serviceId)];
    const config = versions.some((each) => ROLLBACKS.includes(each?.updateStatus?.state)) ? rollback! : update!;
    const replicas = this.#replicas.of(serviceId);
    const isKnownMissing = ({ missingIndex, stoppedBy }: Replica): boolean =>
      missingIndex !== undefined && (missingIndex <= decision.index || stoppedBy !== undefined);
    const missing = replicas.filter((each) => isKnownMissing(each) && !stopped.some(({ slot }) => slot === each.slot));
    return { service, config, time: decision.time, replicas, missing };
  }

  /** The stops of one command are in order if they would be one after the other, beginning with the most restricted one. */
  #judge(serviceId: string, stopped: readonly Task[], decision: Decision): void {
    const situation = this.#situation(serviceId, stopped, decision);
    const { replicas, missing } = situation;
    const stops = [...Map.groupBy(stopped, ({ slot }) => slot).values()].map((tasks) => {
      const causes = tasks.flatMap((task) => this.#causes.of(task, decision));
      const allowance = Math.max(...causes.map((cause) => allowanceOf(cause, situation)));
      return { name: tasks[0]!.name, replica: replicas.find(({ slot }) => slot === tasks[0]!.slot), causes, allowance };
    });
    const isLast =
      stops.every(({ causes }) => causes.every((cause) => cause === "unasked change")) &&
      !replicas.some(({ tasks }) => tasks.some((task) => this.#seemsToServe(task, decision)));
    if (isLast) this.#violate(WITHIN_BUDGET, `unasked change stops ${stops.at(-1)!.name}, the last serving replica`);
    // A slot that gets no other task is broken at once, or no replica any more. So it holds up no later stop.
    stops.sort(
      (a, b) => Number(a.replica !== undefined) - Number(b.replica !== undefined) || a.allowance - b.allowance,
    );
    const taken: Replica[] = [];
    for (const { name, replica, causes, allowance } of stops) {
      if (taken.length >= allowance) {
        const stop = `${causes.join(" or ")} stops ${name} with parallelism ${parallelismOf(causes[0]!, situation)}`;
        this.#violate(WITHIN_BUDGET, `${stop}, while these are missing: ${namesOf([...missing, ...taken])}`);
      }
      if (replica === undefined) continue;
      taken.push(replica);
      if (replica.missingIndex !== undefined) replica.stoppedBy = causes;
    }
  }
}
