// The addresses of this node's containers on networks with the IPAM driver dhcp. Managers learn them from the statuses
// that the agent reports.

import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import { createTopic } from "#base/topic.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { type LanAttachment, type LanPlan, startLanAttachment } from "#node-agent/network/lan/lan-attachment.ts";
import { createLeaseFiles, type LeaseRecords } from "#node-agent/network/lan/lease-files.ts";
import type { LanAddress } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";
import { withLanAddresses } from "#proto/model/network.ts";

/** A server may check for some seconds that nobody uses an address before it offers it. */
export const ANSWER_LIMIT_MS = 15_000;

export type LanProblem = { readonly taskId: string; readonly network: string; readonly text: string };

export type LanAddresses = {
  /**
   * Takes over the addresses that an earlier process of the agent has recorded for a task. They are known at once, and
   * kept as soon as `follow` is called.
   */
  adopt(taskId: string): void;
  /**
   * Gets and keeps the addresses of the task's present attachments, and releases those of former ones. Call it when the
   * task's interfaces exist.
   */
  follow(task: Task, networks: View["networks"]): void;
  /** Does the same for all tasks that were followed or adopted before. */
  update(view: Pick<View, "tasks" | "networks">): void;
  /** Resolves when the container can start. Rejects with `unavailable` if the LAN does not answer in time. */
  ready(taskId: string): Promise<void>;
  /** The present addresses of a task. */
  of(taskId: string): LanAddress[];
  /** What the LAN determines besides addresses. Undefined on networks whose addresses come from the managers. */
  planFor(taskId: string, networkId: string): LanPlan | undefined;
  /** Addresses that are missing or may be lost. */
  problems(): LanProblem[];
  /** The first of the task's problems as text, or "". */
  problemOf(taskId: string): string;
  /** Adds a listener for changes of a task's addresses, or of what belongs to them. */
  onChange(listener: (taskId: string) => void): void;
  /** Gives the addresses of a task back. */
  release(taskId: string): void;
  /** Stops without releasing addresses. */
  stop(): void;
};

export type LanAddressesOptions = {
  /** The directory for the leases. */
  readonly dir: string;
  readonly netnsPath: (taskId: string) => string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
};

/** The task with its present addresses of the LAN. In the node view they may be missing or old. */
export const withPresentAddresses = (task: Task, addresses: readonly LanAddress[]): Task => {
  if (task.attachments.every(({ clientId }) => clientId === "")) return task;
  const attachments = withLanAddresses(task.attachments, addresses);
  return isDeepStrictEqual(attachments, task.attachments) ? task : { ...task, attachments };
};

export const createLanAddresses = (options: LanAddressesOptions): LanAddresses => {
  const { netnsPath, clock, logger } = options;
  const changes = createTopic<string>();
  const files = createLeaseFiles(options.dir, clock);
  /** By task id, then by network id. */
  const tasks = new Map<string, Map<string, LanAttachment>>();
  const followed = new Set<string>();
  /** What an earlier process has recorded, by task id, until `follow` uses it. */
  const recorded = new Map<string, LeaseRecords>();
  /** Called after each change of a task's addresses, by task id. */
  const waiting = new Map<string, () => void>();
  const attachmentsOf = (taskId: string): LanAttachment[] => [...(tasks.get(taskId)?.values() ?? [])];

  const problemsOf = (taskId: string): LanProblem[] =>
    attachmentsOf(taskId)
      .map((each) => ({ taskId, network: each.networkName, text: each.problem() }))
      .filter(({ text }) => text !== "");

  const save = (taskId: string): void => {
    const records = [...(tasks.get(taskId) ?? [])].map(([networkId, each]) => [networkId, each.record()] as const);
    try {
      files.save(taskId, Object.fromEntries(records));
    } catch (error) {
      logger.warn("failed to record the leases of a task", { task: taskId, error });
    }
  };

  const changed = (taskId: string): void => {
    save(taskId);
    waiting.get(taskId)?.();
    void changes.publish(taskId);
  };

  /** Releases the addresses on all other networks. */
  const keepOnly = (taskId: string, isKept: (networkId: string) => boolean): void => {
    const attached = tasks.get(taskId);
    for (const [networkId, former] of attached ?? [])
      if (!isKept(networkId)) {
        former.release();
        attached!.delete(networkId);
        save(taskId);
      }
  };

  const follow: LanAddresses["follow"] = (task, networks) => {
    followed.add(task.id);
    const wanted = task.attachments.filter(({ clientId }) => clientId !== "");
    const attached = tasks.get(task.id) ?? new Map<string, LanAttachment>();
    keepOnly(task.id, (id) => wanted.some(({ networkId }) => networkId === id));
    const added = wanted.filter(({ networkId }) => !attached.has(networkId) && networks.has(networkId));
    if (added.length === 0) return;
    tasks.set(task.id, attached);
    const records = recorded.get(task.id) ?? {};
    recorded.delete(task.id);
    for (const attachment of added) {
      const { networkId } = attachment;
      const network = networks.get(networkId)!;
      const place = { task, attachment, network, netnsPath: netnsPath(task.id), record: records[networkId] };
      attached.set(networkId, startLanAttachment({ ...options, ...place, onChange: () => changed(task.id) }));
    }
  };

  return {
    follow,
    onChange: changes.subscribe,
    update(view) {
      for (const taskId of followed) {
        // A release needs the interface, and those on vanished networks are removed before the task is detached. A network
        // also vanishes when its last task on this node has ended, although that task stays in the view.
        keepOnly(taskId, (networkId) => view.networks.has(networkId));
        const task = view.tasks.get(taskId);
        if (task !== undefined) follow(task, view.networks);
      }
    },
    adopt(taskId) {
      followed.add(taskId);
      recorded.set(taskId, files.load(taskId));
    },
    async ready(taskId) {
      const missing = (): LanAttachment | undefined => attachmentsOf(taskId).find((each) => !each.isReady());
      if (missing() === undefined) return;
      const done = Promise.withResolvers<void>();
      const cancel = clock.after(ANSWER_LIMIT_MS, () => done.resolve());
      waiting.set(taskId, () => missing() ?? done.resolve());
      await done.promise;
      cancel();
      waiting.delete(taskId);
      const lacking = missing();
      if (lacking === undefined) return;
      const problem = `network ${lacking.networkName}: no address within ${ANSWER_LIMIT_MS / 1_000} s, because ${lacking.problem()}`;
      const remedy = "Check that a server answers on the network of this node's parent interface";
      throw new TswarmError("unavailable", `${problem}. ${remedy}. It can't be this node itself.`);
    },
    of(taskId) {
      const former = Object.entries(recorded.get(taskId) ?? {});
      return [
        ...former.map(([networkId, { lease, ipv6 }]) => ({ networkId, ipv4: lease?.address ?? "", ipv6 })),
        ...[...(tasks.get(taskId) ?? [])].map(([networkId, each]) => ({ networkId, ...each.addresses() })),
      ];
    },
    planFor: (taskId, networkId) => tasks.get(taskId)?.get(networkId)?.plan(),
    problems: () => [...tasks.keys()].flatMap(problemsOf),
    problemOf(taskId) {
      const [first] = problemsOf(taskId);
      return first === undefined ? "" : `network ${first.network}: ${first.text}`;
    },
    release(taskId) {
      for (const attached of attachmentsOf(taskId)) attached.release();
      followed.delete(taskId);
      tasks.delete(taskId);
      recorded.delete(taskId);
      files.remove(taskId);
    },
    stop() {
      for (const taskId of tasks.keys()) for (const attached of attachmentsOf(taskId)) attached.stop();
    },
  };
};
