// Checks that working containers keep working: the cluster stops one, or takes its traffic away, only if another task
// has taken over or if there is an excuse. It judges by what really runs on the simulated hosts.
import type { State, StateEvent } from "#control-plane/state/types.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { ServiceMode, type Task, TaskState, UpdateOrder } from "#proto/gen/types.ts";
import type { Excuses } from "#test-cluster/simulators/control-plane/excuses.ts";
import { hasData } from "#test-cluster/simulators/control-plane/has-data.ts";
import type { Container, SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

export const KEEP_WORKING = "working containers keep working";

/** A container that has started. */
type Started = {
  readonly host: SimHost;
  readonly task: Task;
  readonly container: Container;
  /** Other containers of its slot that have run at the same time, unless the cluster has stopped them. */
  readonly peers: Set<Started>;
  /** The task ids of all its peers, present and former. */
  readonly overlapped: Set<string>;
  /** The managers have learned that it runs. Until then it gets no traffic. */
  isKnown: boolean;
  /** An earlier container of the same task has ended. */
  readonly isRestart: boolean;
};

const runs = ({ host, task, container }: Started): boolean =>
  host.containers.get(task.id) === container && container.state === "running";

export class WorkingContainers {
  readonly #world: World;
  readonly #state: State;
  readonly #excuses: Excuses;
  /** By task id. */
  readonly #started = new Map<string, Started>();
  readonly #views = new Map<string, View>();

  constructor(world: World, state: State, excuses: Excuses) {
    this.#world = world;
    this.#state = state;
    this.#excuses = excuses;
  }

  committed(events: readonly StateEvent[]): void {
    for (const { table, object } of events) {
      const started = table === "task" ? this.#started.get(object.id) : undefined;
      if (started === undefined) continue;
      const { status, desiredState } = object as Task;
      if (status?.state === TaskState.TASK_RUNNING && desiredState === TaskState.TASK_RUNNING) started.isKnown = true;
    }
  }

  starting(host: SimHost, taskId: string): void {
    const task = host.attachedTasks.get(taskId);
    if (task === undefined) return;
    const container = host.containers.get(taskId)!;
    const isRestart = this.#started.has(taskId) && task.serviceId !== "";
    const started: Started = {
      host,
      task,
      container,
      peers: new Set(),
      overlapped: new Set(),
      isKnown: false,
      isRestart,
    };
    this.#started.set(taskId, started);
    if (task.serviceId === "") return;
    for (const other of this.#started.values()) {
      if (other === started || other.task.serviceId !== task.serviceId || other.task.slot !== task.slot) continue;
      if (!runs(other)) continue;
      started.peers.add(other);
      other.peers.add(started);
      started.overlapped.add(other.task.id);
      other.overlapped.add(taskId);
      this.#checkOverlap(started, other);
    }
  }

  /** Call this before an agent ends a container. */
  stopping(host: SimHost, taskId: string): void {
    const started = this.#started.get(taskId);
    if (started === undefined || !runs(started)) return;
    if (this.#mustStay(started))
      this.#world.violate(KEEP_WORKING, `${host.name} stops ${taskId} (${started.task.name})`);
    // Two containers can't take over from each other, unless this one had to go anyway.
    if (!this.#excuses.isAsked(started.task)) for (const peer of started.peers) peer.peers.delete(started);
  }

  viewReceived(host: SimHost, view: View): void {
    const before = this.#views.get(host.nodeId);
    this.#views.set(host.nodeId, view);
    for (const [key, backends] of before?.backends ?? []) {
      const now = view.backends.get(key);
      if (now === backends || !this.#needs(host, view, before!, key.split("/")[0]!)) continue;
      for (const taskId of backends.keys()) {
        const started = this.#started.get(taskId);
        if (now?.has(taskId) || started === undefined || !runs(started) || !this.#mustStay(started)) continue;
        // A view may arrive late: the task that has taken over in it may have been withdrawn since.
        const hasTakenOver = (id: string): boolean => started.overlapped.has(id);
        if (now?.keys().some(hasTakenOver)) continue;
        this.#world.violate(KEEP_WORKING, `${host.name} loses the backend ${taskId} on ${started.host.name}`);
      }
    }
  }

  /** A host needs the backends of its tasks' networks, and those of published ports unless it was cut off itself. */
  #needs(host: SimHost, view: View, before: View, networkId: string): boolean {
    if (view.networks.has(networkId)) return true;
    const isMember = this.#state.get("node", host.nodeId) !== undefined;
    return before.networks.get(networkId)?.spec?.ingress === true && isMember && !this.#excuses.wasUnreachable(host);
  }

  #mustStay({ task, peers, isKnown, isRestart }: Started): boolean {
    return isKnown && !isRestart && peers.size === 0 && !this.#excuses.isAsked(task) && !this.#excuses.isLost(task);
  }

  #checkOverlap(started: Started, other: Started): void {
    const spec = this.#state.get("service", other.task.serviceId)?.spec;
    if (!hasData(other.task) && spec?.serviceMode !== ServiceMode.REPLICATED_JOB) return;
    if (spec?.update?.order === UpdateOrder.START_FIRST && this.#excuses.isAsked(other.task)) return;
    if (this.#excuses.isLost(other.task) || this.#excuses.isLost(started.task)) return;
    const [first, second] = [other, started].map(({ task, host }) => `${task.id} on ${host.name}`);
    this.#world.violate("tasks with data and jobs never run twice", `${other.task.name}: ${first}, ${second}`);
  }
}
