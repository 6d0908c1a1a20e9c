// Caches the scheduler's view of all nodes between runs. Only nodes whose tasks or description have changed are
// computed again.

import { sameData } from "#base/same-data.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Node, PortProtocol, Task } from "#proto/gen/types.ts";
import { avoidedBy, hasEnded, isLive } from "#proto/model/task.ts";
import { type Candidate, candidateOf } from "./candidate.ts";

/** Checks whether a change of a task affects the resources or task counts of a node. Most status reports don't. */
export const affectsNodes = (before: Task | undefined, after: Task | undefined): boolean =>
  before === undefined ||
  after === undefined ||
  before.nodeId !== after.nodeId ||
  before.spec?.reservations?.memoryBytes !== after.spec?.reservations?.memoryBytes ||
  !sameData(avoidedBy(before.spec), avoidedBy(after.spec)) ||
  hasEnded(before) !== hasEnded(after) ||
  isLive(before) !== isLive(after);

/** `load` reads the nodes with this many tasks in one call, which takes some 10 ms. */
const LOADED_AT_ONCE = 10_000;

export class Candidates {
  readonly #known = new Map<string, Candidate>();
  /** The candidates of all nodes, if none has changed since the last run. */
  #all: readonly Candidate[] | undefined;

  /** Ids of tasks that the scheduler has placed. Their nodes already include them when the placement is committed. */
  readonly #placed = new Set<string>();
  /** Ids of nodes whose candidates include writes of the last run, which may not be committed. */
  readonly #uncommitted = new Set<string>();
  #tx: Tx | undefined;
  /** Ids of the nodes that `load` has left for its next call. */
  #unloaded: string[] = [];

  get isLoading(): boolean {
    return this.#unloaded.length > 0;
  }

  /**
   * Computes some of the missing candidates, which `in` would compute all at once. Returns false if it should be called
   * again. Nodes that change meanwhile are left to `in`, so that constant changes can't keep the scheduler from running.
   * @param state without uncommitted writes
   */
  load(state: ReadTx, mostTasks = LOADED_AT_ONCE): boolean {
    // The last run is over. If the next one is discarded, that concerns none of its nodes.
    this.#uncommitted.clear();
    if (!this.isLoading && this.#all === undefined)
      this.#unloaded = [...state.all("node")].map(({ id }) => id).filter((id) => !this.#known.has(id));
    for (let read = 0; this.isLoading && read < mostTasks;) {
      const node = state.get("node", this.#unloaded.pop()!);
      if (node === undefined) continue;
      const tasks = state.tasksOfNode(node.id);
      this.#known.set(node.id, candidateOf(node, tasks, this.#inMesh));
      read += tasks.length;
    }
    return !this.isLoading;
  }

  /** Must be called for each committed change of a task. */
  taskChanged(before: Task | undefined, after: Task | undefined): void {
    const isCounted = after !== undefined && this.#placed.delete(after.id) && (before?.nodeId ?? "") === "";
    if (isCounted || !affectsNodes(before, after)) return;
    this.nodeChanged(before?.nodeId ?? "");
    this.nodeChanged(after?.nodeId ?? "");
  }

  /** Must be called for each committed change of a node. */
  nodeChanged(nodeId: string): void {
    // Tasks without a node change none.
    if (nodeId === "") return;
    this.#known.delete(nodeId);
    this.#all = undefined;
  }

  /** Must be called if some writes of the last run were not committed. */
  refused(): void {
    for (const nodeId of this.#uncommitted) this.nodeChanged(nodeId);
    this.#placed.clear();
  }

  /** Must be called after a snapshot was restored, and if it is unknown which writes were committed. */
  forget(): void {
    this.#known.clear();
    this.#all = undefined;
    this.#placed.clear();
  }

  /** Records that the scheduler has placed a task and updated the node's candidate. */
  placed(taskId: string, nodeId: string): void {
    this.#placed.add(taskId);
    this.#uncommitted.add(nodeId);
  }

  /** The result of the last call of `in`, by node id. */
  get byId(): ReadonlyMap<string, Candidate> {
    return this.#known;
  }

  /** The nodes, by default all, including the writes of the transaction. */
  in(tx: Tx, nodes?: Iterable<Node>): readonly Candidate[] {
    this.#tx = tx;
    this.#uncommitted.clear();
    for (const { before, after } of tx.written("task"))
      if (affectsNodes(before, after))
        for (const task of [before, after]) {
          this.nodeChanged(task?.nodeId ?? "");
          this.#uncommitted.add(task?.nodeId ?? "");
        }
    // The allocator may just have given a node its proxy, which takes ports.
    for (const { after } of tx.written("node")) {
      this.nodeChanged(after?.id ?? "");
      this.#uncommitted.add(after?.id ?? "");
    }
    if (nodes === undefined && this.#all !== undefined) return this.#all;
    const found: Candidate[] = [];
    for (const node of nodes ?? tx.all("node")) {
      const candidate = this.#known.get(node.id) ?? candidateOf(node, tx.tasksOfNode(node.id), this.#inMesh);
      this.#known.set(node.id, candidate);
      found.push(candidate);
    }
    if (nodes === undefined) this.#all = found;
    return found;
  }

  readonly #inMesh = (protocol: PortProtocol, published: number): boolean =>
    this.#tx?.serviceByPort(protocol, published) !== undefined;
}
