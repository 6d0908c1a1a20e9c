// What the leader has learned about the traffic of one service, and the writes that follow from it. Pure. None of it is stored: a
// new leader measures anew.
import { setCanary } from "#control-plane/orchestrator/rollout/canary.ts";
import { haltOrRollBack } from "#control-plane/orchestrator/rollout/failure.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { AutoscaleStatus, type ServiceLoad, type WatchedService } from "#proto/gen/traffic.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { cpuTarget, isAutoscaled, LOAD_INTERVAL_MS } from "#proto/model/autoscale.ts";
import { addTally, hasCanary, isObserved, noSides } from "#proto/model/canary.ts";
import { isGone, isReady } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isRouted } from "#proto/model/route.ts";
import { isInProgress } from "#proto/model/service.ts";
import { isRecovering, isRunning } from "#proto/model/task.ts";
import { CALM_MS, decideReplicas, type LoadSample } from "./decide-replicas.ts";
import { judgeCanary, type Observations } from "./verdict.ts";

/** An older report counts as missing. */
const FRESH_MS = 4 * LOAD_INTERVAL_MS;
/** Programs are busy with their own start for about so long. */
const WARM_UP_MS = 60_000;
/** Shorter gaps in the measurements are not reported. A new leader also observes a canary for so long before it promotes it. */
const PATIENCE_MS = 30_000;

/** What the nodes must measure. Undefined if nothing. */
export const measurementsFor = (service: Service | undefined): WatchedService | undefined => {
  if (service === undefined || service.pendingDelete) return undefined;
  const { cpuPercent = 0, requests = 0 } = (isAutoscaled(service.spec) && service.spec!.autoscale) || {};
  const wanted = { id: service.id, cpu: cpuPercent > 0, requests: requests > 0, failures: isObserved(service) };
  return wanted.cpu || wanted.requests || wanted.failures ? wanted : undefined;
};

export const lacksBaseline = (service: Service | undefined): boolean =>
  hasCanary(service) && isRouted(service!) && service!.updateStatus!.canary!.baseline === undefined;

/** It may only be applied to the version of the service from which it was decided. */
export type Write = (tx: Tx, ctx: WriteContext) => void;

/** `now` is the time of the state. `monotonic` does not jump. Both are in ms. */
export type Moment = { readonly now: number; readonly monotonic: number };

type Trial = {
  readonly since: number;
  readonly seen: Observations;
  previewConnections: number;
  /** The number of the canary's connections at the last two decisions, oldest first. */
  readonly connected: number[];
};

const newTrial = (since: number): Trial => ({
  since,
  seen: { requests: noSides(), connections: noSides() },
  previewConnections: 0,
  connected: [0, 0],
});

/** Call it once for each decision. The newest connections may be previews that their proxy has yet to report. */
const takePreviews = ({ seen, connected, previewConnections }: Trial): number => {
  const { total } = seen.connections.canary;
  connected.push(total);
  return previewConnections + total - connected.shift()!;
};

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

export class ServiceWatch {
  /** The last one of each node. */
  readonly #reports = new Map<string, { readonly at: number; readonly load: ServiceLoad }>();
  #history: LoadSample[] = [];
  #trial: Trial | undefined;
  /** When nothing was last missing. */
  readonly #completeAt: Record<"canary" | "autoscale", number>;

  constructor(monotonic: number) {
    this.#completeAt = { canary: monotonic, autoscale: monotonic };
  }

  /** Must be called when the result of `measurementsFor` has changed, before any report for it is added. */
  restart({ failures }: WatchedService, monotonic: number): void {
    this.#history = this.#history.map((sample) => ({ ...sample, isReliable: false }));
    if (failures) this.#trial ??= newTrial(monotonic);
    else this.#trial = undefined;
    this.#completeAt.canary = monotonic;
  }

  add(nodeId: string, load: ServiceLoad, monotonic: number): void {
    this.#reports.set(nodeId, { at: monotonic, load });
    if (this.#trial === undefined) return;
    this.#trial.previewConnections += load.previewConnections;
    for (const kind of ["requests", "connections"] as const)
      for (const side of ["canary", "former"] as const) addTally(this.#trial.seen[kind][side], load[kind]?.[side]);
  }

  /** Must be called once in each interval. Undefined if nothing has to change. */
  decide(state: ReadTx, service: Service, moment: Moment): Write | undefined {
    for (const [nodeId, { at }] of this.#reports) if (moment.monotonic - at > FRESH_MS) this.#reports.delete(nodeId);
    const running = state.tasksOfService(service.id).filter((task) => isRunning(task) && !isRecovering(task));
    const scaling = isAutoscaled(service.spec) ? this.#scale(state, service, running, moment) : undefined;
    return (this.#trial && this.#judge(state, service, running, this.#trial, moment)) ?? scaling;
  }

  /** Why the measurements of one of these nodes are missing, or "". */
  #gapIn(state: ReadTx, nodeIds: readonly string[]): string {
    const [id] = nodeIds.filter((each) => this.#reports.get(each)?.load.error !== "").sort();
    if (id === undefined) return "";
    const error = this.#reports.get(id)?.load.error;
    return `${nodeNameOr(state.get("node", id), id)} ${error ? `can't measure it: ${error}` : "sends no measurements"}`;
  }

  /** Whether something has been missing for long enough to say so. */
  #isOverdue(purpose: "canary" | "autoscale", gap: string, monotonic: number): boolean {
    if (gap === "") this.#completeAt[purpose] = monotonic;
    return monotonic - this.#completeAt[purpose] >= PATIENCE_MS;
  }

  #judge(
    state: ReadTx,
    service: Service,
    running: readonly Task[],
    trial: Trial,
    { now, monotonic }: Moment,
  ): Write | undefined {
    const config = service.spec!.canary!;
    const { observedSince, baseline, undecided: known } = service.updateStatus!.canary!;
    const previews = isRouted(service) ? takePreviews(trial) : 0;
    const { kind, text } = judgeCanary(config, trial.seen, { baseline, previews });
    if (kind === "bad") return (tx, ctx) => haltOrRollBack({ tx, ctx }, service, text);
    const hosts = running.flatMap(({ isCanary, nodeId }) => (isCanary ? nodeId : []));
    // A proxy that has never started, or whose node is away, sends nothing to the canary.
    const proxies = isRouted(service) ? [...state.all("node")].filter(isReady).map(({ id }) => id) : [];
    const gap = hosts.length === 0 ? "none of its tasks is healthy" : this.#gapIn(state, [...hosts, ...proxies]);
    const say = (undecided: string): Write | undefined =>
      undecided === known ? undefined : (tx) => setCanary(tx, service, { undecided });
    if (this.#isOverdue("canary", gap, monotonic)) return say(gap);
    if (gap !== "" || lacksBaseline(service)) return undefined;
    if (config.promote === "manual" || now < observedSince + config.forMs) return say("");
    if (monotonic - trial.since < Math.min(config.forMs, PATIENCE_MS)) return undefined;
    if (kind === "undecided") return say(text);
    return (tx, ctx) => setCanary(tx, service, { promotedAt: ctx.now, verdict: text, undecided: "" });
  }

  /**
   * The start of a task is no load, so it counts with at most the target or the mean of the others. The load may be higher if that
   * has cut something off, or if replicas are down while the others are busy.
   */
  #cpuOf({ spec }: Service, running: readonly Task[], now: number): { nanoCpus: number; mayBeHigher: boolean } {
    const used = ({ id, nodeId }: Task): number => this.#reports.get(nodeId)?.load.nanoCpus[id] ?? 0;
    const { warm = [], young = [] } = Object.groupBy(running, ({ runningSince = 0 }) =>
      now - runningSince < WARM_UP_MS ? "young" : "warm",
    );
    const ofWarm = sum(warm.map(used));
    const most = Math.max(cpuTarget(spec!), ofWarm / Math.max(warm.length, 1));
    const areBusy = sum(running.map(used)) > running.length * cpuTarget(spec!);
    return {
      nanoCpus: ofWarm + sum(young.map((task) => Math.min(used(task), most))),
      mayBeHigher: young.some((task) => used(task) > most) || (areBusy && running.length < spec!.replicas),
    };
  }

  #scale(state: ReadTx, service: Service, running: readonly Task[], { now, monotonic }: Moment): Write | undefined {
    const spec = service.spec!;
    const { cpuPercent, requests } = spec.autoscale!;
    const measured = cpuPercent > 0 ? running.filter(({ runningSince = 0 }) => now - runningSince > FRESH_MS) : [];
    const proxies = requests > 0 ? [...state.all("node")].filter((node) => !isGone(node)) : [];
    const gap = this.#gapIn(state, [...measured.map(({ nodeId }) => nodeId), ...proxies.map(({ id }) => id)]);
    // This leader may have been frozen.
    if (monotonic - (this.#history.at(-1)?.at ?? monotonic) > FRESH_MS) this.#history = [];
    this.#history = this.#history.filter(({ at }) => at > monotonic - CALM_MS - FRESH_MS);
    const { nanoCpus, mayBeHigher } = this.#cpuOf(service, running, now);
    this.#history.push({
      at: monotonic,
      replicas: spec.replicas,
      nanoCpus,
      requestsPerSecond: sum([...this.#reports.values()].map(({ load }) => load.requestsPerSecond)),
      isReliable: gap === "" && !mayBeHigher && running.length > 0 && !isInProgress(updateStateOf(service)),
    });
    const before = AutoscaleStatus.fromPartial(service.autoscaleStatus ?? {});
    const missing = this.#isOverdue("autoscale", gap, monotonic) || gap === "" ? gap : before.missing;
    const decision = decideReplicas(spec, this.#history);
    if (decision === undefined && missing === before.missing) return undefined;
    const autoscaleStatus = decision ? { scaledAt: now, decision: decision.reason, missing } : { ...before, missing };
    return (tx) =>
      tx.put("service", {
        ...service,
        autoscaleStatus,
        spec: { ...spec, replicas: decision?.replicas ?? spec.replicas },
      });
  }
}
