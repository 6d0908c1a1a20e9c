// What the leader has learned about the requests of one rollout, and the write that follows from it. Pure. The nodes
// answer with sums since the rollout began, so a lost answer or a new leader loses nothing.

import { failRollout, newTasksOf, setJudgement } from "#control-plane/orchestrator/rollout/judgement.ts";
import { updateConfigOf } from "#control-plane/orchestrator/rollout/status.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { acceptRate } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type EarlierRequests, Judgement, type NodeRouteStats, type Tallies, type Tally } from "#proto/gen/traffic.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { addTally, noSides } from "#proto/model/canary.ts";
import { isReady } from "#proto/model/node.ts";
import { REQUEST_SAMPLE } from "#proto/model/requests.ts";
import { stableRevisionOf, stableSpecOf } from "#proto/model/revision.ts";
import { isRollback, shownStatusOf, suspectSinceOf } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { neighboursServeAt } from "./neighbours.ts";
import { PATIENCE_MS } from "./record-baselines.ts";
import {
  judgeRollout,
  LATEST_PERIODS_MS,
  LEAST_FAILURES,
  type RolloutRequests,
  STEPPED_PERIODS_MS,
} from "./rollout-verdict.ts";
import type { Moment, Write } from "./service-watch.ts";

/** Unless the service has a canary with its own. */
const MAX_ERRORS_PERCENT = 1;
/** A rollout that is still only suspicious after this time passes. */
const SUSPICION_MS = 30_000;

/** `askedAt` is monotonic. */
type Answer = Readonly<Record<"fresh" | "former" | "before", Tallies | undefined>> & { readonly askedAt: number };

const accepted = ({ total = 0, failed = 0 }: Partial<Tally> = {}): Tally => ({ total: acceptRate(total), failed });

/** What has happened since a wrong rotation began is no standard, except for a rollback. */
const troubleSinceOf = (service: Service): number | undefined =>
  isRollback(shownStatusOf(service)!.state) ? undefined : suspectSinceOf(service);

/** A release or a rotation that has failed a minute ago must not excuse the next one. A rollback only has to beat what it replaces. */
const formerTasksOf = (tx: ReadTx, service: Service): Task[] => {
  const fresh = new Set(newTasksOf(tx, service));
  const suspectSince = troubleSinceOf(service);
  const others = tx
    .tasksOfService(service.id)
    .filter((task) => !fresh.has(task) && task.meta!.createdAt < (suspectSince ?? Infinity));
  const [stable, spec] = [stableRevisionOf(service), stableSpecOf(service)];
  if (stable === undefined || spec === undefined) return others;
  const before = { tx, service: { ...service, spec, specVersion: stable.specVersion } };
  return others.filter((task) => isCurrent(before, task));
};

const idsOf = (tasks: readonly Task[]): string[] => tasks.map(({ id }) => id);

const sumOf = (answers: Iterable<Answer>): RolloutRequests => {
  const [periods, latest] = [STEPPED_PERIODS_MS.map(() => accepted()), LATEST_PERIODS_MS.map(() => accepted())];
  const sum = { requests: noSides(), periods, latest, formerMs: 0, waiting: 0, weight: 1 };
  for (const { fresh, former, before } of answers) {
    addTally(sum.requests.canary, accepted(fresh?.periods[0]));
    addTally(sum.requests.former, accepted(former?.periods[0]));
    for (const [i, period] of periods.entries()) addTally(period, accepted(before?.periods[i]));
    for (const [i, period] of latest.entries()) addTally(period, accepted(fresh?.periods[i + 1]));
    sum.formerMs += (before?.durationMs ?? 0) + (former?.durationMs ?? 0);
    sum.waiting += acceptRate(fresh?.waiting ?? 0);
    if (fresh?.isSample) sum.weight = REQUEST_SAMPLE.oneIn;
  }
  return sum;
};

export class RolloutTrial {
  /** The last one of each node. */
  readonly #answers = new Map<string, Answer>();
  /** Monotonic. Since when the rollout waits only for the verdict. */
  #dueAt: number | undefined;
  /** The time that the new tasks have run, divided by the number of replicas. */
  #servedMs = 0;
  /** Earlier requests don't count, because they may have failed for lack of a neighbour. */
  #counted: Moment = { now: 0, monotonic: -Infinity };

  /** Begins a round. Returns the question for the nodes, or undefined while there is nothing to judge. */
  question(state: ReadTx, service: Service, { now, monotonic }: Moment): EarlierRequests | undefined {
    const { startedAt, judgement } = shownStatusOf(service)!;
    const since = Math.max(startedAt, this.#counted.now);
    const ageMs = Math.max(0, Math.ceil(now - since));
    // The tasks of a continued update are stable already, but have yet to show that they fail no longer.
    const isDue = judgement === Judgement.JUDGEMENT_DUE && Math.abs(now - since) >= updateConfigOf(service).monitorMs;
    if (isDue) this.#dueAt ??= monotonic;
    const tasks = newTasksOf(state, service);
    const replicas = new Set(
      state
        .tasksOfService(service.id)
        .filter(isLive)
        .map(({ slot }) => slot),
    ).size;
    const ranMs = tasks.reduce((sum, { runningSince = now }) => sum + Math.min(ageMs, now - runningSince), 0);
    this.#servedMs = ranMs / Math.max(1, replicas);
    const fresh = idsOf(tasks);
    if (fresh.length === 0 && !judgement && this.#answers.size > 0) return undefined;
    const former = idsOf(formerTasksOf(state, service));
    const ofTasks = [
      { taskIds: fresh, ageMs: 0, periodsMs: [ageMs, ...LATEST_PERIODS_MS.map((ms) => Math.min(ms, ageMs))] },
      { taskIds: former, ageMs: 0, periodsMs: [ageMs] },
      {
        taskIds: former,
        ageMs: Math.max(0, Math.ceil(now - (troubleSinceOf(service) ?? startedAt))),
        periodsMs: [...STEPPED_PERIODS_MS],
      },
    ];
    return { serviceId: service.id, ageMs: 0, periodsMs: [], ofTasks };
  }

  /** The first baseline of a node stays, because the node forgets it during a long rollout. */
  add(nodeId: string, { ofTasks: [fresh, former, before] }: NodeRouteStats, askedAt: number): void {
    if (askedAt <= this.#counted.monotonic) return;
    this.#answers.set(nodeId, { askedAt, fresh, former, before: this.#answers.get(nodeId)?.before ?? before });
  }

  /** Ends a round. Undefined if nothing has to change. */
  decide(state: ReadTx, service: Service, { now, monotonic }: Moment): Write | undefined {
    const maxErrorsPercent = service.spec!.canary?.maxErrorsPercent ?? MAX_ERRORS_PERCENT;
    const seen = sumOf(this.#answers.values());
    const { kind, text } = judgeRollout(maxErrorsPercent, seen, this.#servedMs);
    const servesAt = kind === "good" ? 0 : neighboursServeAt(state, service);
    if (servesAt > Math.max(this.#counted.now, shownStatusOf(service)!.startedAt)) {
      [this.#counted, this.#dueAt] = [{ now: Math.min(now, servesAt), monotonic }, undefined];
      for (const [id, answer] of this.#answers)
        this.#answers.set(id, { ...answer, fresh: undefined, former: undefined });
      return undefined;
    }
    const dueAt = this.#dueAt;
    const isOver = dueAt !== undefined && monotonic >= dueAt + SUSPICION_MS;
    if (kind === "bad" && (isOver || seen.requests.canary.failed >= LEAST_FAILURES)) {
      return (tx, ctx) => failRollout({ tx, ctx }, service, text);
    }
    if (dueAt === undefined || (kind !== "good" && !isOver)) return undefined;
    const hasAnswered = (id: string): boolean => (this.#answers.get(id)?.askedAt ?? -Infinity) >= dueAt;
    const isComplete = [...state.all("node")].every((node) => !isReady(node) || hasAnswered(node.id));
    if (!isComplete && monotonic < dueAt + PATIENCE_MS) return undefined;
    return (tx) => setJudgement(tx, service, Judgement.JUDGEMENT_PASSED);
  }
}
