// Connects the VPN clients of this node, and reports their statuses. They have no records: the saved view says all about them.

import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { createTopic } from "#base/topic.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { hasEnded, isEnded, isRunning } from "#proto/model/task.ts";
import { hasAccess, hasExpired } from "#proto/model/vpn.ts";
import type { VpnGateway } from "./gateway.ts";
import { vpnClientsOf } from "./views.ts";

/** How often failures are retried, and expired clients are cleaned up. The kernel has blocked those already. */
const ROUND_MS = 5_000;

type Options = {
  readonly gateway: VpnGateway;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly report: (update: TaskStatusUpdate) => void;
  /** Writes the view to disk now. */
  readonly saveView: () => void;
};

type Client = {
  task: Task;
  isAssigned: boolean;
  isBusy: boolean;
  /** What was reported last. */
  status?: TaskStatus;
};

export class VpnClients {
  readonly #options: Options;
  readonly #clients = new Map<string, Client>();
  readonly #changes = createTopic<string>();
  #cancelRound: (() => void) | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Must be called before the networking gets the view, or it would disconnect the clients of the previous agent. */
  adopt(view: View): void {
    const { gateway, clock, logger } = this.#options;
    for (const task of vpnClientsOf(view)) {
      if (this.#clients.has(task.id) || hasEnded(task)) continue;
      this.#clients.set(task.id, { task, isAssigned: true, isBusy: false });
      try {
        if (isRunning(task) && hasAccess(task, clock.now())) gateway.adopt(task);
      } catch (error) {
        logger.warn("failed to adopt a VPN client", { client: task.name, error });
      }
    }
  }

  /** Must be called after the networking has got the view. */
  assign({ tasks }: View): void {
    for (const [id, client] of this.#clients) {
      if (tasks.get(id) === client.task && client.status !== undefined) continue;
      client.isAssigned = tasks.has(id);
      client.task = tasks.get(id) ?? client.task;
      void this.#reconcile(client);
    }
    this.#scheduleRound();
  }

  /** Undefined unless this client is connected. */
  get(id: string): { readonly task: Task; readonly netnsPath: string } | undefined {
    const client = this.#clients.get(id);
    if (client?.status?.state !== TaskState.TASK_RUNNING) return undefined;
    return { task: client.task, netnsPath: this.#options.gateway.netnsPathOf(client.task) };
  }

  /** Calls `onChange` with the id of each client: now, and after each new status. Returns the function that stops that. */
  watch(onChange: (id: string) => void): () => void {
    for (const id of this.#clients.keys()) onChange(id);
    return this.#changes.subscribe(onChange);
  }

  statuses(): TaskStatusUpdate[] {
    return [...this.#clients].flatMap(([taskId, { status }]) => (status ? { taskId, status, addresses: [] } : []));
  }

  /** Changes nothing in the kernel. */
  stop(): void {
    this.#cancelRound?.();
    this.#cancelRound = undefined;
    this.#clients.clear();
  }

  /** For a node that leaves its cluster and removes all its networking, or whose disk is on another host. */
  forget(): void {
    this.stop();
    this.#options.gateway.forgetKey();
  }

  #scheduleRound(): void {
    if (this.#clients.size === 0) return;
    this.#cancelRound ??= this.#options.clock.after(ROUND_MS, () => {
      this.#cancelRound = undefined;
      for (const client of this.#clients.values()) void this.#reconcile(client);
      this.#scheduleRound();
    });
  }

  async #reconcile(client: Client): Promise<void> {
    const { task, isAssigned } = client;
    if (client.isBusy || this.#clients.get(task.id) !== client) return;
    client.isBusy = true;
    await this.#step(client).catch((error) =>
      this.#options.logger.warn("failed to disconnect a VPN client", { client: task.name, error }),
    );
    client.isBusy = false;
    if (client.task !== task || client.isAssigned !== isAssigned) await this.#reconcile(client);
  }

  async #step(client: Client): Promise<void> {
    const { gateway, clock, saveView } = this.#options;
    const { task, isAssigned } = client;
    const status = client.status?.run === task.run ? client.status : undefined;
    if (status !== undefined && isEnded(status.state)) {
      if (!isAssigned) this.#clients.delete(task.id);
    } else if (!isAssigned || !hasAccess(task, clock.now())) {
      await gateway.disconnect(task);
      // After a crash, an older view would let the client in again.
      saveView();
      const message = hasExpired(task, clock.now()) ? "expired" : "disconnected";
      this.#report(client, task, { state: TaskState.TASK_SHUTDOWN, message });
    } else if (status === undefined || status.warning !== undefined) await this.#connect(client, task);
  }

  async #connect(client: Client, task: Task): Promise<void> {
    const { gateway, clock } = this.#options;
    const startedAt = task.status?.startedAt || clock.now();
    const running = { state: TaskState.TASK_RUNNING, message: "started", startedAt };
    try {
      const vpnKey = await gateway.connect(task);
      if (vpnKey !== (task.status?.vpnKey ?? vpnKey))
        throw new TswarmError(
          "conflict",
          "the node has lost the key in the client's file. Remove the client, and add it again",
        );
      this.#report(client, task, { ...running, vpnKey });
    } catch (error) {
      const { message } = TswarmError.from(error);
      if (!isRunning(task)) {
        await gateway.disconnect(task);
        this.#report(client, task, { state: TaskState.TASK_REJECTED, message: "rejected", error: message });
      } else if (message !== client.status?.warning) {
        // Somebody has this client's file, so it is tried again.
        this.#report(client, task, { ...running, warning: message });
      }
    }
  }

  #report(client: Client, { id, run, status }: Task, fields: Partial<TaskStatus>): void {
    const { clock, report } = this.#options;
    client.status = TaskStatus.fromPartial({ vpnKey: status?.vpnKey, ...fields, run, at: clock.now() });
    if (client.isAssigned) report({ taskId: id, status: client.status, addresses: [] });
    void this.#changes.publish(id);
  }
}
