// Collects the reasons for which the cluster may end a working container. They come from what users have committed and
// from the simulated links, and never from the decisions of the code under test. How many replicas may stop together is
// for budget/rule.ts to judge.

import type { State } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, NodeState, type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { type Causes, isSameVersion, isStop } from "#test-cluster/simulators/control-plane/budget/causes.ts";
import type { Decision } from "#test-cluster/simulators/control-plane/budget/decisions.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

/** A verdict on a host may rest on probes that are this many heartbeat periods old, plus their timeouts. */
const EVIDENCE_PERIODS = 2;
const PROBING_MS = 6_000;
/** A node that leaves again within this time counts as absent in between. */
const BRIEF_RETURN_MS = 20_000;

const isAbsent = (node: Node | undefined): boolean => node?.status?.state !== NodeState.NODE_READY;

export class Excuses {
  /** The names of the standalone containers that users have tried to stop, restart, remove or disconnect. */
  readonly touchedContainers = new Set<string>();
  readonly #world: World;
  readonly #state: State;
  readonly #causes: Causes;
  readonly #hosts: readonly SimHost[];
  /** Tasks that a user's change, or a move after the return of a node, may end. */
  readonly #asked = new Set<string>();
  /** Tasks whose node was absent while its host could not be reached. */
  readonly #lost = new Set<string>();
  /** For each task, when it got its node, and the nodes that were absent then. */
  readonly #placements = new Map<string, { readonly at: number; readonly absent: string[] }>();
  readonly #wereAbsent = new Set<string>();
  readonly #unreachableAt = new Map<SimHost, number>();

  constructor(world: World, state: State, hosts: readonly SimHost[], causes: Causes) {
    this.#causes = causes;
    this.#world = world;
    this.#state = state;
    this.#hosts = hosts;
  }

  isAsked({ id, serviceId, name }: Task): boolean {
    // As in Docker, a name that no container has may be the beginning of an id.
    const isNamed = (ref: string): boolean => (serviceId === "" && ref === name) || id.startsWith(ref);
    return this.#asked.has(id) || this.touchedContainers.values().some(isNamed);
  }

  /** The task's node was removed, or its host really was unreachable. */
  isLost({ id, nodeId }: Task): boolean {
    return this.#lost.has(id) || this.#state.get("node", nodeId) === undefined;
  }

  wasUnreachable(host: SimHost): boolean {
    const { time, mix } = this.#world;
    const at = this.#unreachableAt.get(host);
    return at !== undefined && time.now - at <= EVIDENCE_PERIODS * mix.heartbeatMs + PROBING_MS;
  }

  /** Call this periodically. */
  lookAtLinks(): void {
    const powered = this.#hosts.filter(({ poweredOff }) => !poweredOff);
    for (const host of this.#hosts) {
      const misses = (other: SimHost): boolean => !other.reaches(host) || other.blockedProbes.has(host.address);
      if (host.poweredOff || powered.some(misses)) this.#unreachableAt.set(host, this.#world.time.now);
      if (!this.wasUnreachable(host) || !isAbsent(this.#state.get("node", host.nodeId))) continue;
      for (const { id } of this.#state.tasksOfNode(host.nodeId)) this.#lost.add(id);
    }
  }

  committed(decision: Decision): void {
    for (const event of decision.events) {
      if (event.table === "service") this.#service(event.object, event.previous);
      if (event.table === "task" && event.action !== "remove") this.#task(event.object, event.previous);
      if (event.table === "task") this.#checkStop(event.object, event.previous, decision);
      if (event.table !== "node") continue;
      if (isAbsent(event.object) && !isAbsent(event.previous)) this.#left(event.object, event.previous!.status!.since);
      this.lookAtLinks();
      for (const task of this.#state.tasksOfNode(event.object.id)) this.#checkWishes(task);
    }
  }

  #left({ id, status }: Node, readySince: number): void {
    if (this.#wereAbsent.has(id) && status!.since - readySince <= BRIEF_RETURN_MS)
      for (const { at, absent } of this.#placements.values()) if (at >= readySince) absent.push(id);
    this.#wereAbsent.add(id);
  }

  #service(service: Service, previous: Service | undefined): void {
    const isSmaller = service.spec!.replicas < (previous?.spec?.replicas ?? 0);
    for (const task of this.#state.tasksOfService(service.id)) {
      if (isSmaller) this.#asked.add(task.id);
      this.#checkWishes(task);
    }
  }

  #task(task: Task, previous: Task | undefined): void {
    this.#checkWishes(task);
    if (previous === undefined) this.#checkSurplus(task.serviceId);
    if (task.nodeId === "") return;
    if (!previous?.nodeId) {
      // A node may return between the pass and its commit.
      const wasAbsent = (node: Node): boolean => isAbsent(node) || node.status!.since >= task.meta!.updatedAt;
      const absent = [...this.#state.all("node")].filter(wasAbsent).map(({ id }) => id);
      this.#placements.set(task.id, { at: task.meta!.updatedAt, absent });
    }
    if (task.moveTo !== previous?.moveTo && this.#mayMove(task)) this.#asked.add(task.id);
  }

  /** A command that was planned before a service was scaled down may still create slots. Any slot may then be removed. */
  #checkSurplus(serviceId: string): void {
    const replicas = this.#state.get("service", serviceId)?.spec?.replicas ?? 0;
    const tasks = this.#state.tasksOfService(serviceId);
    const wanted = tasks.filter(({ desiredState, isCanary }) => desiredState <= TaskState.TASK_RUNNING && !isCanary);
    if (replicas === 0 || new Set(wanted.map(({ slot }) => slot)).size <= replicas) return;
    for (const { id } of tasks) this.#asked.add(id);
  }

  /** A task may move to a node that was absent when it was placed. */
  #mayMove({ id, moveTo }: Task): boolean {
    return this.#placements.get(id)!.absent.includes(moveTo);
  }

  #checkStop(task: Task, previous: Task | undefined, decision: Decision): void {
    if (task.serviceId === "" || previous === undefined || !isStop(task, previous, decision)) return;
    if (!this.#causes.of(task, decision).includes("unasked change")) this.#asked.add(task.id);
  }

  #checkWishes(task: Task): void {
    if (task.serviceId === "") return;
    const service = this.#state.get("service", task.serviceId);
    const isOutdated = !isSameVersion(service?.spec?.task, task.spec);
    const isDrained = this.#state.get("node", task.nodeId)?.spec?.availability === NodeAvailability.DRAIN;
    if (service?.pendingDelete || isOutdated || isDrained || task.isCanary) this.#asked.add(task.id);
  }
}
