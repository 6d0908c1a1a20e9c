// Follows each write that the database has acknowledged. The rules judge by the simulated containers and disks, and by plain
// fields of the state. They know nothing of what the product counts as data, or of the names that it gives to volumes.

import { isDeepStrictEqual } from "node:util";
import type { State, StateEvent } from "#control-plane/state/types.ts";
import { NodeState, type Task, TaskState } from "#proto/gen/types.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { isDatabase, type Layout } from "#test-cluster/simulators/operators/careless/app.ts";
import type { Disk, Place } from "#test-cluster/simulators/operators/disk.ts";

export const RULES = {
  complete: "G2: a replica never starts without its writes",
  alone: "G2: no files have two writers, unless the replicas share them",
  kept: "G2: no write is deleted while its service exists",
  mobile: "G2: a lost node does not delay a service without data",
  repaired: "G2: the database runs again when its nodes are back, or their loss is accepted",
  simulator: "the other rules of the simulator",
} as const;

export type Rule = keyof typeof RULES;

/** A container of the database. */
export type Writer = { readonly host: SimHost; readonly disk: Disk; readonly task: Task; readonly place: Place };

type Write = { readonly id: string; readonly by: Writer };

/** What one replica has acknowledged, or all that have the same data. */
type History = {
  writes: Write[];
  /** Only their writes are acknowledged. Clients don't reach a container that the cluster has given up. */
  readonly writers: Set<Writer>;
};

export class WriteRules {
  readonly #state: State;
  readonly #layout: Layout;
  readonly #disks: ReadonlyMap<SimHost, Disk>;
  readonly #violate: (rule: Rule, detail: string) => void;
  readonly #histories = new Map<number, History>();
  /** By task id. */
  readonly #writers = new Map<string, Writer>();
  /** For the tasks that got their node while another replica served: the ids of the nodes that were ready then. */
  readonly #readyAtPlacement = new Map<string, readonly string[]>();
  #count = 0;

  constructor(
    state: State,
    layout: Layout,
    disks: ReadonlyMap<SimHost, Disk>,
    violate: (rule: Rule, detail: string) => void,
  ) {
    this.#state = state;
    this.#layout = layout;
    this.#disks = disks;
    this.#violate = violate;
  }

  committed(events: readonly StateEvent[]): void {
    for (const { table, object, previous } of events)
      if (table === "task" && object.nodeId !== "" && !previous?.nodeId) this.#placed(object);
  }

  started(writer: Writer): void {
    const { host, task } = writer;
    this.#checkAlone(writer);
    this.#writers.set(task.id, writer);
    // After a loss of power, a host restarts its tasks before it learns that they were replaced.
    if (this.#state.get("task", task.id)?.desiredState !== TaskState.TASK_RUNNING) return;
    if (this.#state.get("node", task.nodeId) === undefined) return;
    const history = this.#historyOf(task);
    const present = new Set(writer.disk.read(writer.place));
    const missing = history.writes.filter(({ id }) => !present.has(id));
    const { by } = missing.at(-1) ?? {};
    if (by !== undefined && !missing.every((write) => this.#mayLeaveBehind(task, write)))
      this.#violate("complete", `${task.name} on ${host.name} lacks writes of ${by.task.name} on ${by.host.name}`);
    if (by !== undefined) history.writers.clear();
    history.writes = history.writes.filter(({ id }) => present.has(id));
    history.writers.add(writer);
  }

  write(writer: Writer): void {
    const write = { id: `write ${++this.#count}`, by: writer };
    writer.disk.write(writer.place, write.id);
    const history = this.#historyOf(writer.task);
    if (history.writers.has(writer)) history.writes.push(write);
  }

  /** Call this often. Whoever removes the service and then its volumes has asked for that. */
  checkDisks(): void {
    const present = new Set(this.#disks.values().flatMap((disk) => disk.allWrites()));
    const [deleted] = this.#giveUp(({ id }) => !present.has(id));
    const exists = [...this.#state.all("service")].some(
      ({ spec, pendingDelete }) => !pendingDelete && isDatabase({ serviceName: spec!.annotations!.name }),
    );
    if (deleted !== undefined && exists)
      this.#violate("kept", `the writes of ${deleted.by.task.name} on ${deleted.by.host.name} are deleted`);
  }

  /** The volumes with acknowledged writes that only removed nodes have. */
  lostVolumes(): string[] {
    const writes = [...this.#histories.values()].flatMap((history) => history.writes);
    return [...new Set(writes.filter((write) => this.#isLost(write)).map(({ by }) => by.place.volume))];
  }

  acceptLoss(volume: string): void {
    this.#giveUp((write) => write.by.place.volume === volume && this.#isLost(write));
  }

  #isLost({ by }: Write): boolean {
    return this.#state.get("node", by.task.nodeId) === undefined;
  }

  #giveUp(isMeant: (write: Write) => boolean): Write[] {
    return [...this.#histories.values()].flatMap((history) => {
      const meant = history.writes.filter(isMeant);
      if (meant.length > 0) history.writes = history.writes.filter((write) => !isMeant(write));
      return meant;
    });
  }

  /** The name of the service does not count, because the operator renames it. */
  #historyOf({ slot }: Task): History {
    const key = this.#layout.replicas.startsWith("one for each") ? slot : 0;
    if (!this.#histories.has(key)) this.#histories.set(key, { writes: [], writers: new Set() });
    return this.#histories.get(key)!;
  }

  #placed({ id, serviceId, slot }: Task): void {
    const ready = [...this.#state.all("node")].flatMap((node) =>
      node.status?.state === NodeState.NODE_READY ? node.id : [],
    );
    const serves = (other: Task): boolean =>
      other.slot !== slot && other.status?.state === TaskState.TASK_RUNNING && ready.includes(other.nodeId);
    if (this.#state.tasksOfService(serviceId).some(serves)) this.#readyAtPlacement.set(id, ready);
  }

  /** While other replicas serve, one does not wait for the files that a lost node has in its image's VOLUME. */
  #mayLeaveBehind({ id }: Task, { by }: Write): boolean {
    return this.#layout.kind === "VOLUME" && this.#readyAtPlacement.get(id)?.includes(by.host.nodeId) === false;
  }

  #checkAlone({ host, task, place }: Writer): void {
    // A bind mount has no labels. Replicas that are pinned to one node say the same.
    const isPinned = task.spec!.placement?.constraints.some((text) => text.includes("==")) ?? false;
    const { kind, replicas } = this.#layout;
    const mayShare = replicas === "shared" || (kind === "bind mount" && replicas === "nothing" && isPinned);
    for (const other of this.#writers.values()) {
      if (other.host !== host || other.task.id === task.id || !host.runs(other.task.id)) continue;
      if (isDeepStrictEqual(other.place, place) && !mayShare)
        this.#violate("alone", `${task.name} and ${other.task.name} write to ${place.path || place.volume}`);
    }
  }
}
