// Logs: the manager reads the log lines from the nodes that run the tasks and merges them by time. With `follow`, this
// includes tasks that start later and nodes that come back. Events of the state and of the nodes' sessions trigger
// that.

import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { createTimeMerge } from "#base/time-merge.ts";
import { MAX_WAITING_BYTES } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveWriter } from "#control-plane/operations/references.ts";
import type { ReadTx, State, StateBatch } from "#control-plane/state/types.ts";
import type { LogLine, LogsRequest, LogsResponse } from "#proto/gen/control.ts";
import type { AgentLogsRequest } from "#proto/gen/dispatcher.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { createLogCursor } from "#proto/model/log-cursor.ts";
import { linesOf, logMessages } from "#proto/model/log-lines.ts";
import { hasEnded, observed } from "#proto/model/task.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** How long lines of other nodes wait for a node that sends nothing. Its lines may be out of order after that. */
const SILENCE_MS = 2_000;

/** A request for the logs of some tasks of one node. It lasts until all of these logs are complete. */
type Reading = {
  readonly taskIds: readonly string[];
  readonly controller: AbortController;
  /** The node can't be reached at the moment. */
  isWaiting: boolean;
};

/** Whether the task may have output. Its agent reported this state, so it knows the task. */
const hasStarted = (task: Task): boolean => task.nodeId !== "" && observed(task) >= TaskState.TASK_STARTING;

const whyNoLog = (state: ReadTx, { spec, nodeId }: Task): string | undefined => {
  if (spec?.container?.logging?.driver === "none") return "its log driver is none";
  return state.get("node", nodeId) === undefined ? "its node was removed" : undefined;
};

/**
 * Streams the log of one task, or of all tasks of a service: first the existing lines, ordered by time, then new ones.
 * With `follow`, the stream ends when the task has ended or the service was removed, and all lines were read. If a node
 * can't be reached, the stream contains a warning and continues with the lines of the others. Throws `not_found`, or a
 * retryable error if this manager can't continue: the client then calls again with `seen`.
 */
export async function* streamLogs(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow">,
  clock: Clock,
  request: LogsRequest,
  { signal, peer, packsLines = false }: RpcContext,
): AsyncGenerator<LogsResponse> {
  const { follow, tail, since, until, stdout, stderr, seen, oneRun } = request;
  const writer = resolveWriter(state, request.ref, peer?.nodeId);
  const merged = createQueue<LogsResponse>(messageBytes);
  const join = createTimeMerge<LogLine>(
    ({ atUs }) => atUs,
    (due) => {
      for (const message of logMessages(due, packsLines)) merged.push(message);
    },
  );
  const readings = new Set<Reading>();
  /** Requests for the tasks that existed at the start of the call were sent. */
  let hasBegun = false;
  /** The tasks whose logs are being read or were read, with their run at that time. */
  const known = new Map<string, number>();
  /** New lines and tasks may follow. */
  let isFollowing = follow;

  const isWriter = (task: Task): boolean =>
    "service" in writer ? task.serviceId === writer.service.id : task.id === writer.task.id;
  const mayWrite = (): boolean => {
    if ("service" in writer) return state.get("service", writer.service.id) !== undefined;
    const task = state.get("task", writer.task.id);
    if (task === undefined || hasEnded(task)) return false;
    // A user's restart begins another run, which is not read.
    return !known.has(task.id) || (!oneRun && known.get(task.id) === task.status?.run);
  };
  const endIfComplete = (): void => {
    if (readings.size === 0 && !(isFollowing && mayWrite())) merged.end();
  };

  /** The task was deleted, or its node was removed from the cluster: its log can't be read any more. */
  const isLost = (taskId: string): boolean => {
    const task = state.get("task", taskId);
    return task === undefined || task.status?.state === TaskState.TASK_ORPHANED;
  };
  const giveUpIfLost = ({ isWaiting, taskIds, controller }: Reading): void => {
    if (isWaiting && (!isFollowing || taskIds.every(isLost))) controller.abort();
  };
  const endFollowing = (): void => {
    isFollowing = false;
    for (const reading of readings) giveUpIfLost(reading);
    endIfComplete();
  };

  const warn = (text: string): void => merged.push({ lines: [], warnings: [text] });

  const read = async (nodeId: string, taskIds: readonly string[], part: { tail: number; since: number }) => {
    const reading: Reading = { taskIds, controller: new AbortController(), isWaiting: false };
    const cursor = createLogCursor();
    const source = join();
    // Tasks that start later have no old lines for which others would have to wait.
    if (hasBegun) source.caughtUp();
    let cancelSilence = clock.after(SILENCE_MS, source.caughtUp);
    /** Once the old lines are read, `tail` would only cut off those that were written while the node was away. */
    const newLines = { tail: -1, since: Math.max(since, clock.now()) };
    let range = part;
    const toRequest = (): { $case: "logs"; value: AgentLogsRequest } => {
      cursor.restart();
      const positions = { ...seen, ...cursor.positions() };
      const known = Object.entries(positions).filter(([taskId]) => taskIds.includes(taskId));
      const value = {
        ...range,
        until,
        oneRun,
        taskIds: [...taskIds],
        follow,
        stdout,
        stderr,
        seen: Object.fromEntries(known),
        packed: true,
      };
      return { $case: "logs", value };
    };
    const onLost = ({ message }: TswarmError): void => {
      if (!reading.isWaiting) warn(`${message}. Its output is missing${follow ? " until the node is back" : ""}`);
      reading.isWaiting = true;
      if (follow && part.tail === 0) range = newLines;
      source.caughtUp();
      giveUpIfLost(reading);
    };
    // A node must not be able to send lines for tasks of other nodes.
    const requested = new Set(taskIds);
    readings.add(reading);
    try {
      for await (const { frame } of broker.follow(nodeId, toRequest, onLost, reading.controller.signal)) {
        reading.isWaiting = false;
        cancelSilence();
        if (frame?.$case === "logsCurrent") {
          source.caughtUp();
          if (follow && part.tail >= 0) range = newLines;
        }
        if (frame?.$case !== "logs") continue;
        const lines = linesOf(frame.value).filter((line) => requested.has(line.taskId) && cursor.isNew(line));
        for (const line of lines) line.nodeId = nodeId;
        if (lines.length > 0) await source.push(lines);
        await merged.waitForRoom(MAX_WAITING_BYTES);
        cancelSilence = clock.after(SILENCE_MS, source.caughtUp);
      }
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (error.retryable) merged.fail(error);
      else warn(error.message);
    }
    cancelSilence();
    source.caughtUp();
    readings.delete(reading);
    endIfComplete();
  };
  /** Requests the logs of tasks that have started and are not being read yet. */
  const readNew = (tasks: readonly Task[], part: { tail: number; since: number }): void => {
    const started = tasks.filter((task) => !known.has(task.id) && hasStarted(task));
    for (const task of started) {
      known.set(task.id, task.status!.run);
      const cause = whyNoLog(state, task);
      // Such a log never returns, so a service's log is complete without that of a replaced task.
      const isReplaced = "service" in writer && task.desiredState >= TaskState.TASK_SHUTDOWN;
      if (cause !== undefined && !isReplaced) warn(`${task.name} has no log, because ${cause}`);
    }
    const readable = started.filter((task) => whyNoLog(state, task) === undefined);
    for (const [nodeId, some] of Map.groupBy(readable, (task) => task.nodeId))
      void read(
        nodeId,
        some.map(({ id }) => id),
        part,
      );
  };

  const onBatch = ({ events, restored }: StateBatch): void => {
    // A snapshot replaces the state without events, so tasks may have been missed.
    if (restored) merged.fail(new TswarmError("unavailable", "the manager restored its state from a snapshot"));
    const changed: Task[] = [];
    let isConcerned = false;
    for (const event of events) {
      if (event.table === "service") isConcerned ||= event.action === "remove";
      if (event.table !== "task" || !isWriter(event.object)) continue;
      isConcerned = true;
      if (event.action === "remove") known.delete(event.object.id);
      else changed.push(event.object);
    }
    if (!isConcerned) return;
    // Tasks that start from now on have only new lines, so read all of them.
    readNew(changed, { tail: -1, since });
    for (const reading of readings) giveUpIfLost(reading);
    endIfComplete();
  };

  const stop = follow ? state.watch(onBatch) : () => {};
  const cancelEnd =
    follow && until !== undefined ? clock.after(Math.max(0, until - clock.now()), endFollowing) : () => {};
  signal.addEventListener("abort", merged.end, { once: true });
  if (signal.aborted) merged.end();
  try {
    readNew("service" in writer ? state.tasksOfService(writer.service.id) : [writer.task], { tail, since });
    hasBegun = true;
    endIfComplete();
    yield* merged;
  } finally {
    stop();
    cancelEnd();
    for (const { controller } of readings) controller.abort();
  }
}
