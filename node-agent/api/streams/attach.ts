// Serves `tsctl attach` and `tsctl run`: connects a client to the first process of a container of this node.

import { createLatch } from "#base/latch.ts";
import type { Queue } from "#base/queue.ts";
import { forwardInput, forwardOutput } from "#node-agent/api/streams/exec.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { endDebugContainer } from "#node-agent/tasks/debug/clean-up.ts";
import type { ExecOutput } from "#proto/gen/control.ts";
import type { AgentAttachRequest, AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isDebugContainer } from "#proto/model/container.ts";

/** Docker's exit code for a container that could not be started. */
const NOT_STARTED = 125;

/** Resolves when the container has ended and its output was sent, or when the client has detached or `signal` is aborted. */
export const serveAttach = async (
  { taskId, start }: AgentAttachRequest,
  { tasks, runtime }: Pick<StreamContext, "tasks" | "runtime">,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const send = (output: ExecOutput["output"]): void => void out.push({ frame: { $case: "exec", value: { output } } });
  const wasRunning = tasks.statusOf(taskId)?.status?.state === TaskState.TASK_RUNNING;
  const { attached, cancel } = tasks.requests.attach(taskId, start?.run);
  const gone = createLatch();
  signal.addEventListener("abort", gone.open, { once: true });
  if (signal.aborted) gone.open();
  // The client may start the container now.
  send({ $case: "started", value: true });
  const result = await gone.untilOpen(attached);
  if (result === undefined) return cancel();
  if ("failed" in result) {
    const { error, message, exitCode } = result.failed;
    send({ $case: "error", value: error || message });
    return send({ $case: "exitCode", value: exitCode || NOT_STARTED });
  }
  const { handle } = result;
  const exit = runtime.wait(taskId);
  exit.catch(() => {});
  if (start?.size !== undefined) handle.resize(start.size);
  signal.addEventListener("abort", handle.detach, { once: true });
  if (signal.aborted) handle.detach();
  const kill = (name = "SIGKILL"): void => void tasks.requests.kill(taskId, name).catch(() => {});
  const ended = createLatch();
  void forwardInput({ ...handle, kill }, input, ended)
    .then((isDetached) => {
      if (!isDetached) return;
      gone.open();
      handle.detach();
    })
    .catch(() => {});
  await Promise.all([
    start?.stdout ? forwardOutput(out, handle.stdout, "stdout") : handle.stdout.resume(),
    start?.stderr ? forwardOutput(out, handle.stderr, "stderr") : handle.stderr.resume(),
  ]);
  const status = await gone.untilOpen(exit);
  ended.open();
  if (status === undefined) {
    const found = tasks.get(taskId);
    // A debug container belongs to the client that has started it.
    if (!wasRunning && found?.pid && isDebugContainer(found.task)) await endDebugContainer(runtime, taskId, found.pid);
    return;
  }
  const hookError = tasks.get(taskId)?.hookError;
  if (hookError !== undefined) send({ $case: "error", value: hookError });
  send({ $case: "exitCode", value: status.code });
};
