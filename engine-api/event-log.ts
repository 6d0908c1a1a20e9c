// The events of this node: changes of its containers and volumes, and what clients of the Engine API do. Like Docker, it keeps the newest
// ones in memory.
import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { createOutputHolds } from "#engine-api/output-holds.ts";
import {
  changesOf,
  connectedNetworks,
  containerEvent,
  type DockerEvent,
  volumeEvent,
} from "#engine-api/translate/events.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import type { RpcClient } from "#proto/rpc/client.ts";

export const MOST_EVENTS = 256;
const MOST_UNREAD = 10_000;
const RETRY_MS = 1_000;

/** The container that an event concerns, or else its own object. */
const subjectOf = ({ Type, Actor }: DockerEvent): string =>
  (Type !== "container" && Actor.Attributes.container) || Actor.ID;

export type EventLog = {
  /** Records an event that can't be seen in the state of a container. */
  add(event: DockerEvent): void;
  /** A client gets the container's output until it calls the result. The event `die` waits for that. */
  holdEnd(containerId: string): () => void;
  /** The exit code with which a container has ended last, if that is still recorded. */
  lastExitCode(containerId: string): number | undefined;
  follow(signal: AbortSignal): Following;
};

type Following = {
  /** The recorded events that were sent. */
  readonly recorded: readonly DockerEvent[];
  /** Those that have happened, but still wait. */
  readonly held: ReadonlySet<DockerEvent>;
  /** The held events, and all that are added until the signal is aborted. */
  readonly live: AsyncIterable<DockerEvent>;
};

export const createEventLog = (local: RpcClient<NodeLocalDefinition>, logger: Logger): EventLog => {
  const recorded: DockerEvent[] = [];
  const followers = new Set<Queue<DockerEvent>>();

  const outputs = createOutputHolds();
  /** When the last event of each subject is sent. Those of one subject keep their order, and others don't wait for them. */
  const lastSent = new Map<string, Promise<void>>();
  const unsent = new Set<DockerEvent>();

  const send = (event: DockerEvent, isRestart: boolean): void => {
    unsent.delete(event);
    if (isRestart) outputs.restarted(event.Actor.ID);
    for (const queue of followers) {
      queue.push(event);
      if (queue.size > MOST_UNREAD) queue.abort(new TswarmError("unavailable", "the client has not read the events"));
    }
  };

  const sendInTurn = (event: DockerEvent, isRestart: boolean): void => {
    const subject = subjectOf(event);
    unsent.add(event);
    const sent: Promise<void> = Promise.resolve(lastSent.get(subject)).then(async () => {
      if (event.Action === "die") await outputs.untilSent(subject);
      if (lastSent.get(subject) === sent) lastSent.delete(subject);
      send(event, isRestart);
    });
    lastSent.set(subject, sent);
  };

  const add = (event: DockerEvent, isRestart = false): void => {
    recorded.push(event);
    if (recorded.length > MOST_EVENTS) recorded.shift();
    const subject = subjectOf(event);
    if (event.Action === "destroy") outputs.removed(subject);
    if (lastSent.has(subject) || (event.Action === "die" && outputs.isHeld(subject))) sendInTurn(event, isRestart);
    else send(event, isRestart);
  };

  const watchContainers = async (): Promise<void> => {
    const known = new Map<string, Task>();
    const networks = new Map<string, Network>();
    /** Keeps the networks that are still in use, because the node forgets one before its last container has ended. */
    const readNetworks = async (): Promise<void> => {
      const used = new Set([...known.values()].flatMap(connectedNetworks));
      for (const id of networks.keys()) if (!used.has(id)) networks.delete(id);
      for (const network of (await local.listContainers({ ref: "" })).networks) networks.set(network.id, network);
    };
    for await (const { task, isFirst, removed } of local.watchContainers({ id: "" })) {
      if (task === undefined) continue;
      const at = Date.now();
      if (connectedNetworks(task).some((id) => !networks.has(id))) await readNetworks();
      const events = removed
        ? [containerEvent(task, "destroy", at)]
        : changesOf(known.get(task.id), task, at, networks);
      if (!isFirst) for (const event of events) add(event, event.Action === "start" && Boolean(task.status?.restarts));
      if (removed) known.delete(task.id);
      else known.set(task.id, task);
    }
  };
  const watchVolumes = async (): Promise<void> => {
    for await (const { name, removed, at } of local.watchVolumes({}))
      add(volumeEvent(removed ? "destroy" : "create", name, at));
  };
  const keepWatching = async (what: string, watch: () => Promise<void>): Promise<void> => {
    for (;;) {
      const error = await watch().catch((thrown: unknown) => thrown);
      await sleep(RETRY_MS, undefined, { ref: false });
      // Only now, because an agent that stops also ends the watch.
      logger.warn(`events of ${what} may be missing`, { error });
    }
  };
  void keepWatching("containers", watchContainers);
  void keepWatching("volumes", watchVolumes);

  return {
    add: (event) => add(event),
    holdEnd: outputs.hold,
    lastExitCode(id) {
      const end = recorded.findLast(({ Action, Actor }) => Action === "die" && Actor.ID === id);
      return end === undefined ? undefined : Number(end.Actor.Attributes.exitCode);
    },
    follow(signal) {
      const live = createQueue<DockerEvent>();
      followers.add(live);
      const end = (): void =>
        void Promise.all(lastSent.values()).then(() => {
          followers.delete(live);
          live.end();
        });
      signal.addEventListener("abort", end, { once: true });
      if (signal.aborted) end();
      return { recorded: recorded.filter((event) => !unsent.has(event)), held: new Set(unsent), live };
    },
  };
};
