// Checks properties of the hosts that must hold regardless of the managers' state: which containers run, and which
// addresses they use.
import type { View } from "#node-agent/cluster/session/view.ts";
import { type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import type { HostWatch, SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { Reference } from "#test-cluster/simulators/control-plane/reference.ts";
import type { StateRules } from "#test-cluster/simulators/control-plane/state-rules.ts";

export class HostRules implements Omit<HostWatch, "viewReceived" | "stopping"> {
  readonly hosts: SimHost[] = [];
  readonly #reference: Reference;
  readonly #states: StateRules;
  readonly #violate: (property: string, detail: string) => void;
  readonly #reported = new Map<string, number>();
  /** The tasks whose agents have last reported a final state. */
  readonly #ended = new Set<string>();

  constructor(reference: Reference, states: StateRules, violate: (property: string, detail: string) => void) {
    this.#reference = reference;
    this.#states = states;
    this.#violate = violate;
  }

  /**
   * Whether to check this host. Removing a node releases its addresses at once; the operator must make sure that
   * nothing runs there any more.
   */
  #counts(host: SimHost): boolean {
    return !host.leaving && this.#reference.state.get("node", host.nodeId) !== undefined;
  }

  #uses(host: SimHost, task: Task): boolean {
    const container = host.containers.get(task.id);
    // An agent ends a task before it releases its networks. A container that has not started by then never will.
    if (container?.state === "created") return !this.#ended.has(task.id);
    if (container !== undefined) return container.state !== "exited";
    const known = this.#reference.state.get("task", task.id);
    return known !== undefined && (known.status?.state ?? 0) <= TaskState.TASK_RUNNING;
  }

  #keys(task: Task): string[] {
    return task.attachments.flatMap(({ networkId, ipv4, ipv6 }) =>
      [ipv4, ipv6].filter((a) => a !== "").map((a) => `${networkId} ${a.split("/")[0]}`),
    );
  }

  attached(host: SimHost, task: Task): void {
    if (!this.#counts(host) || !this.#uses(host, task)) return;
    const keys = new Set(this.#keys(task));
    for (const other of this.hosts) {
      if (!this.#counts(other)) continue;
      for (const known of other.attachedTasks.values()) {
        if (known.id === task.id || !this.#uses(other, known)) continue;
        const both = this.#keys(known).find((key) => keys.has(key));
        if (both !== undefined)
          this.#violate(
            "one owner of each address, on the hosts",
            `${both}: ${task.id} on ${host.name}, ${known.id} on ${other.name}`,
          );
      }
    }
  }

  starting(host: SimHost, taskId: string): void {
    const task = host.attachedTasks.get(taskId);
    if (task === undefined)
      this.#violate("a container starts after its networks are attached", `${taskId} on ${host.name}`);
    if (task === undefined || !this.#counts(host)) return;
    this.attached(host, task);
    for (const other of this.hosts) {
      if (!this.#counts(other)) continue;
      for (const container of other.containers.values()) {
        if (container.state !== "running" || (other === host && container.id === taskId)) continue;
        if (container.id === taskId)
          this.#violate("no task runs on two nodes", `${taskId}: ${host.name}, ${other.name}`);
        const beside = other.attachedTasks.get(container.id);
        if (beside === undefined) continue;
        if (task.serviceId !== "" && beside.serviceId === task.serviceId && beside.slot === task.slot) {
          const { allowedOverlaps: allowed } = this.#states;
          if (!allowed.get(taskId)?.has(beside.id) && !allowed.get(beside.id)?.has(taskId))
            this.#violate("a slot runs once", `${task.name}: ${taskId} on ${host.name}, ${beside.id} on ${other.name}`);
        }
        if (other !== host) continue;
        for (const a of task.ports)
          for (const b of beside.ports)
            if (a.published === b.published && a.protocol === b.protocol)
              this.#violate(
                "one owner of each port of a host",
                `${a.published} of ${host.name}: ${taskId}, ${beside.id}`,
              );
      }
    }
  }

  /** Reported states must never go back, not even after a crash of the agent. */
  reported(host: SimHost, taskId: string, { run, restarts, state }: TaskStatus): void {
    const order = run * 1e6 + restarts * 1e3 + state;
    if (order < (this.#reported.get(taskId) ?? 0))
      this.#violate(
        "reported states never go back",
        `${taskId} on ${host.name}: ${this.#reported.get(taskId)} to ${order}`,
      );
    this.#reported.set(taskId, order);
    if (state > TaskState.TASK_RUNNING) this.#ended.add(taskId);
    else this.#ended.delete(taskId);
  }

  viewApplied(host: SimHost, view: View): void {
    for (const task of view.tasks.values())
      if (task.nodeId !== host.nodeId)
        this.#violate("a node view contains only the node's own tasks", `${task.id} of ${task.nodeId} on ${host.name}`);
  }
}
