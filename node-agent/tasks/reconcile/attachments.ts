// Connects clients to the first process of standalone containers. A client of a container that does not run yet is
// connected right before its next start, so that it gets all output.
import type { Clock } from "#base/clock.ts";
import type { AttachHandle, Runtime } from "#node-agent/containers/runtime/runtime.ts";
import { type Task, TaskStatus } from "#proto/gen/types.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";

/** A connection, or the status of a container that could not be started. */
export type Attached = { readonly handle: AttachHandle } | { readonly failed: TaskStatus };

export type Attachments = {
  /** Waits for the next start of the container. Call `cancel` when the client has gone. Ends of runs before `run` are ignored. */
  waitForStart(taskId: string, run?: number): { readonly attached: Promise<Attached>; cancel(): void };
  readonly isAwaited: (taskId: string) => boolean;
  /** Connects the waiting clients to the created container. */
  connect(taskId: string): void;
  /**
   * Must be called when a container has ended. Clients that still wait for its start get the status. So does
   * the client that has started it, if it comes too late.
   */
  ended(task: Task, status: TaskStatus): void;
  /** Must be called when a container was removed. */
  removed(taskId: string): void;
};

/** How long the end of a container is kept for the client that has started it. */
const LATE_MS = 10_000;

const REMOVED = TaskStatus.fromPartial(errorFields(taskError("container_removed", {})));

/** @param onWaiting called when a client has begun to wait for the start of a container */
export const createAttachments = (
  runtime: Pick<Runtime, "attach">,
  clock: Clock,
  onWaiting: (taskId: string) => void,
): Attachments => {
  /** The clients of each container, with the first run that they mean. */
  const waiting = new Map<string, Map<(attached: Attached) => void, number>>();
  /** The containers whose client was there in time. */
  const connected = new Set<string>();
  const missed = new Map<string, TaskStatus>();

  const settle = (taskId: string, outcome: () => Attached, run = Number.POSITIVE_INFINITY): void => {
    const clients = waiting.get(taskId);
    if (clients === undefined) return;
    for (const [resolve, wanted] of clients) {
      if (wanted > run) continue;
      clients.delete(resolve);
      resolve(outcome());
    }
    if (clients.size === 0) waiting.delete(taskId);
  };

  return {
    waitForStart(taskId, run = 0) {
      const failed = missed.get(taskId);
      missed.delete(taskId);
      if (failed !== undefined && failed.run >= run) return { attached: Promise.resolve({ failed }), cancel: () => {} };
      const { promise, resolve } = Promise.withResolvers<Attached>();
      const clients = waiting.get(taskId) ?? new Map();
      waiting.set(taskId, clients.set(resolve, run));
      onWaiting(taskId);
      const cancel = (): void => {
        clients.delete(resolve);
        if (clients.size === 0 && waiting.get(taskId) === clients) waiting.delete(taskId);
      };
      return { attached: promise, cancel };
    },
    isAwaited: (taskId) => waiting.has(taskId),
    connect(taskId) {
      if (waiting.has(taskId)) connected.add(taskId);
      settle(taskId, () => ({ handle: runtime.attach(taskId) }));
    },
    removed: (taskId) => settle(taskId, () => ({ failed: REMOVED })),
    ended({ id, awaitAttach }, status) {
      const hadClient = connected.delete(id) || waiting.has(id);
      settle(id, () => ({ failed: status }), status.run);
      if (!awaitAttach || hadClient) return;
      missed.set(id, status);
      clock.after(LATE_MS, () => missed.delete(id));
    },
  };
};
