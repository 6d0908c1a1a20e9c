// Serves `tsctl logs` and `tsctl service logs`: sends the logs of this node's tasks.

import { attempt } from "#base/attempt.ts";
import { after } from "#base/node/timer.ts";
import type { Queue } from "#base/queue.ts";
import { createTimeMerge } from "#base/time-merge.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { readLogs } from "#node-agent/containers/logs/read-logs.ts";
import type { LogLine } from "#proto/gen/control.ts";
import type { AgentFrame, AgentLogsRequest } from "#proto/gen/dispatcher.ts";
import { logMessages } from "#proto/model/log-lines.ts";

/** Aborted when the container has no process any more, and its log has all that the process wrote. */
const endOfRun = (runtime: StreamContext["runtime"], taskId: string, pid: number): AbortSignal => {
  const exit = pid === 0 ? undefined : attempt(() => runtime.wait(taskId));
  if (exit === undefined) return AbortSignal.abort();
  const run = new AbortController();
  const end = (): void => run.abort();
  exit.then(end, end);
  return run.signal;
};

/** Sends existing lines in the order of their times, and then new ones as they are written. */
export const sendLogs = async (
  request: AgentLogsRequest,
  context: StreamContext,
  out: Queue<AgentFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const { tasks, runtime } = context;
  const nodeId = context.nodeId();
  const send = (lines: readonly LogLine[]): void => {
    for (const value of logMessages(lines, request.packed ?? false)) out.push({ frame: { $case: "logs", value } });
  };
  const join = createTimeMerge<LogLine>(({ atUs }) => atUs, send);
  const { follow, stdout, stderr, seen, until, oneRun } = request;
  /** Aborted at the time `until`, when a followed log is complete for this client. */
  const over = new AbortController();
  const cancelEnd =
    follow && until !== undefined ? after(Math.max(0, until - Date.now()), () => over.abort()) : () => {};
  /** Returns the range to read. If the client has already received lines of this task, it continues after them. */
  const rangeOf = (taskId: string): Pick<AgentLogsRequest, "tail" | "since"> => {
    const seenUs = seen[taskId];
    if (seenUs === undefined) return { tail: request.tail, since: request.since };
    return { tail: -1, since: Math.floor(seenUs / 1_000) };
  };
  const taskIds = request.taskIds.filter((taskId) => tasks.get(taskId) !== undefined);
  let behind = taskIds.length;

  const sendTask = async (taskId: string): Promise<void> => {
    const source = join();
    const onCurrent = () => {
      source.caughtUp();
      if (--behind > 0) return;
      out.push({ frame: { $case: "logsCurrent", value: true } });
    };
    const { logPath, pid, ended: taskEnded } = tasks.get(taskId)!;
    const ended = AbortSignal.any([taskEnded, over.signal, ...(oneRun ? [endOfRun(runtime, taskId, pid)] : [])]);
    const options = { ...rangeOf(taskId), follow, until, stdout, stderr, signal, ended, onCurrent };
    try {
      for await (const lines of readLogs(logPath, options)) {
        await source.push(
          lines.map(({ atUs, stderr, data, partial }) => ({ taskId, nodeId, atUs, stderr, data, partial })),
        );
        await out.waitForRoom(MAX_WAITING_BYTES);
      }
    } finally {
      source.caughtUp();
    }
  };
  await Promise.all(taskIds.map(sendTask)).finally(cancelEnd);
};
