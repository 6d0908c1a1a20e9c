// Says which versions a new task may have. It keeps its own record of what is approved, from `spec`, `updateStatus` and the
// commands of the operators. It never reads the revisions that the managers store.
import type { State, StateEvent } from "#control-plane/state/types.ts";
import { type Service, type Task, type TaskSpec, TaskState, UpdateState } from "#proto/gen/types.ts";
import type { CommandLog } from "#test-cluster/simulators/operators/command-log.ts";
import type { SecretValues } from "#test-cluster/simulators/operators/secret-values.ts";

export type Version = {
  readonly release: string | undefined;
  readonly digest: string;
  /** Undefined in an allowed version: any value, because its own may be gone. */
  readonly password: string | undefined;
};

/** The rollout of a service at one time. */
type Rollout = {
  readonly service: Service;
  readonly stable: Version;
  readonly candidate: Version;
  /** What keeps the candidate from the replicas. It stays if the managers drop it unasked. */
  readonly hold: "pause" | "canary" | undefined;
  until: number;
};

/** A task that is committed so soon after a change may have been planned before it. */
const PLANNED_MS = 200;
const RESUMING = /^(service (update|rollback)|stack (deploy|rollback)|secret rotate) /;
const { UPDATE_PAUSED, UPDATE_COMPLETED, UPDATE_ROLLBACK_STARTED, UPDATE_ROLLBACK_COMPLETED } = UpdateState;

const isIn = ({ updateStatus }: Service, ...states: UpdateState[]): boolean =>
  updateStatus !== undefined && states.includes(updateStatus.state);

const isSameCode = (a: Version, b: Version): boolean => a.release === b.release && a.digest === b.digest;

export const versionText = ({ release, digest, password }: Version): string =>
  [release, digest.slice(7, 15), password].filter(Boolean).join("/");

export class Approvals {
  readonly #time: { readonly now: number };
  readonly #state: State;
  readonly #log: CommandLog;
  readonly #secrets: SecretValues;
  /** By service id, oldest first. A service has none until its first version has run. */
  readonly #rollouts = new Map<string, Rollout[]>();
  /** By task id. */
  readonly #allowed = new Map<string, Version[]>();

  constructor(time: { readonly now: number }, state: State, log: CommandLog, secrets: SecretValues) {
    this.#time = time;
    this.#state = state;
    this.#log = log;
    this.#secrets = secrets;
  }

  /** Call this when a deployment has succeeded. That approves the first versions of its services. */
  deployed(): void {
    for (const name of ["shop_web", "shop_app", "shop_db"]) {
      const service = this.#state.serviceByName(name);
      if (service === undefined || service.updateStatus !== undefined || this.#rollouts.has(service.id)) continue;
      const stable = this.#versionOf(service.spec!.task);
      this.#secrets.setStable(service.id, stable.password!);
      const until = Number.POSITIVE_INFINITY;
      this.#rollouts.set(service.id, [{ service, stable, candidate: stable, hold: undefined, until }]);
    }
  }

  committed(events: readonly StateEvent[]): void {
    for (const { table, object } of events) if (table === "service") this.#serviceChanged(object);
    for (const { table, action, object, previous } of events)
      if (table === "task" && action !== "remove" && previous === undefined) this.#taskCreated(object, events);
  }

  /** The versions that the task should have instead. Undefined if it may have this one. */
  insteadOf(task: Task, actual: Version): readonly Version[] | undefined {
    const isRetired = (password: string): boolean =>
      this.#secrets.retiredAt(password, task.runsAs || task.serviceId) <= this.#time.now;
    const hasPassword = ({ password }: Version): boolean =>
      password === undefined || password === actual.password || isRetired(password);
    const allowed = this.#allowed.get(task.id);
    return allowed?.some((version) => isSameCode(version, actual) && hasPassword(version)) ? undefined : allowed;
  }

  #versionOf(spec: TaskSpec | undefined): Version {
    const { env, imageDigest } = spec!.container!;
    return { release: env.RELEASE, digest: imageDigest, password: this.#secrets.passwordOf(spec) };
  }

  #serviceChanged(service: Service): void {
    const rollouts = this.#rollouts.get(service.id);
    if (rollouts === undefined) return;
    const before = rollouts.at(-1)!;
    const candidate = this.#versionOf(service.spec!.task);
    const hold = this.#holdAfter(before, service, candidate);
    const hasEndedWell = hold === undefined && isIn(service, UPDATE_COMPLETED, UPDATE_ROLLBACK_COMPLETED);
    // A rollback rejects the present version at once.
    const returnsToApproved =
      isIn(service, UPDATE_ROLLBACK_STARTED) && rollouts.some((earlier) => isSameCode(earlier.stable, candidate));
    const stable = hasEndedWell || returnsToApproved ? candidate : before.stable;
    this.#secrets.setStable(service.id, stable.password!);
    before.until = this.#time.now;
    rollouts.push({ service, stable, candidate, hold, until: Number.POSITIVE_INFINITY });
  }

  #holdAfter(before: Rollout, service: Service, candidate: Version): Rollout["hold"] {
    const canary = service.updateStatus?.canary;
    if (isIn(service, UPDATE_PAUSED)) return "pause";
    if (canary?.promotedAt === 0) return "canary";
    const isRolledBack = isIn(service, UPDATE_ROLLBACK_STARTED, UPDATE_ROLLBACK_COMPLETED);
    if (before.hold === undefined || isRolledBack || !isSameCode(candidate, before.candidate)) return undefined;
    const isTyped = (command: RegExp): boolean => this.#log.activeSince().some(({ line }) => command.test(line));
    if (before.hold === "pause") {
      const resumesByItself = before.service.updateStatus?.resumeMessage !== undefined;
      return resumesByItself || isTyped(RESUMING) ? undefined : "pause";
    }
    const options = service.spec!.canary;
    const isPromoted = canary !== undefined && (options?.promote !== "manual" || isTyped(/^service promote /));
    const isReplaced = service.specVersion !== before.service.specVersion && isTyped(/^(stack|service update) /);
    const isChosen = isTyped(/^stack rollback .*--to /);
    return options === undefined || isPromoted || isReplaced || isChosen ? undefined : "canary";
  }

  #taskCreated(task: Task, events: readonly StateEvent[]): void {
    const rollouts = this.#rollouts.get(task.runsAs || task.serviceId);
    if (rollouts === undefined) return;
    const recent = rollouts.filter(({ until }) => until + PLANNED_MS >= this.#time.now);
    const allowed = recent.flatMap(({ service, stable, candidate, hold }) => {
      const isRolling =
        !task.runsAs && service.waitsFor === "" && (hold === undefined || (hold === "canary" && task.isCanary));
      return isRolling ? [stable, candidate] : [stable];
    });
    const { stable, candidate } = rollouts.at(-1)!;
    for (const { spec } of task.runsAs ? [] : this.#predecessorsOf(task, events)) {
      const version = this.#versionOf(spec);
      const isKept = [stable.password, candidate.password].includes(version.password);
      allowed.push(isKept ? version : { ...version, password: undefined });
    }
    this.#allowed.set(task.id, allowed);
  }

  /** The tasks that had the slot before these events. A slot that scaling has removed has none. */
  #predecessorsOf({ serviceId, slot }: Task, events: readonly StateEvent[]): Task[] {
    const before = new Map<string, Task | undefined>(
      this.#state.tasksOfService(serviceId).map((task) => [task.id, task]),
    );
    for (const { table, action, object, previous } of events)
      if (table === "task" && object.serviceId === serviceId)
        before.set(object.id, action === "remove" ? object : previous);
    const inSlot = [...before.values()].filter((task): task is Task => task?.slot === slot && !task.isCanary);
    const wanted = inSlot.filter(({ desiredState }) => desiredState <= TaskState.TASK_RUNNING);
    if (wanted.length > 0) return wanted;
    const newest = inSlot.toSorted((a, b) => a.meta!.createdAt - b.meta!.createdAt).slice(-1);
    return newest.filter(({ desiredState }) => desiredState === TaskState.TASK_SHUTDOWN);
  }
}
