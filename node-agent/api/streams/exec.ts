// Serves `tsctl exec`: runs a command in a container of this node. The stream transports its input, output and signals,
// and the size of its terminal.

import type { Readable } from "node:stream";
import { fieldError } from "#base/errors.ts";
import { createLatch, type Latch } from "#base/latch.ts";
import { joinedChunks } from "#base/node/joined-chunks.ts";
import type { Queue } from "#base/queue.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import type { ExecHandle, ExecSpec } from "#node-agent/containers/runtime/runtime.ts";
import type { ExecStart } from "#proto/gen/control.ts";
import type { AgentExecRequest, AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";

/** The container's working directory is the default. Another user gets the added groups of the container too. */
const execSpec = (start: ExecStart, { dir, groups }: ContainerSpec): ExecSpec => {
  const cwd = start.dir || dir;
  return {
    args: start.command,
    env: Object.entries(start.env).map(([key, value]) => `${key}=${value}`),
    ...(cwd === "" ? {} : { cwd }),
    ...(start.user === "" ? {} : { user: start.user, groups }),
    ...(start.privileged && { privileged: true }),
    tty: start.tty,
    ...(start.size ? { size: start.size } : {}),
  };
};

/**
 * Passes the client's messages to the program until the client disconnects or detaches, or the program has `ended`. Returns
 * whether the client has detached: the program then continues without it.
 */
export const forwardInput = async (
  handle: Pick<ExecHandle, "stdin" | "resize" | "kill">,
  input: AsyncIterable<ClientFrame>,
  ended: Latch,
): Promise<boolean> => {
  for await (const { frame } of input) {
    if (frame?.$case !== "exec") continue;
    const message = frame.value.input;
    if (message?.$case === "stdin") {
      // Ignore data after the end of the input.
      if (handle.stdin.writable)
        await ended.untilOpen(new Promise((resolve) => handle.stdin.write(message.value, () => resolve(true))));
    } else if (message?.$case === "stdinClosed") handle.stdin.end();
    else if (message?.$case === "resize") handle.resize(message.value);
    else if (message?.$case === "signal") handle.kill(message.value);
    else if (message?.$case === "detach") return true;
  }
  return false;
};

/** Sends what a program writes to one of its outputs, with backpressure. */
export const forwardOutput = async (
  out: Queue<AgentFrame>,
  stream: Readable,
  $case: "stdout" | "stderr",
): Promise<void> => {
  for await (const data of joinedChunks(stream)) {
    out.push({ frame: { $case: "exec", value: { output: { $case, value: data } } } });
    await out.waitForRoom(MAX_WAITING_BYTES);
  }
};

/**
 * Resolves when the program has ended and its output was sent, or when the client has detached. Kills the program when `signal` is
 * aborted before.
 */
export const serveExec = async (
  { taskId, start }: AgentExecRequest,
  { tasks, runtime }: StreamContext,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const found = tasks.get(taskId);
  if (!found || !start)
    throw fieldError(
      "not_found",
      "task",
      `${taskId} is no longer on this node`,
      "Find current tasks with `tsctl service ps`",
    );
  const handle = await runtime.exec(taskId, execSpec(start, found.task.spec!.container!));
  out.push({ frame: { $case: "exec", value: { output: { $case: "started", value: true } } } });
  const ended = createLatch();
  const detached = createLatch();
  // Without its client, nobody would end the program. After its end, the pid may belong to another process.
  const kill = () => {
    if (!ended.isOpen() && !detached.isOpen()) handle.kill();
  };
  signal.addEventListener("abort", kill, { once: true });
  if (signal.aborted) kill();
  const outputs = Promise.all([
    handle.pid().then((pid) => {
      if (pid !== 0) out.push({ frame: { $case: "exec", value: { output: { $case: "pid", value: pid } } } });
    }),
    forwardOutput(out, handle.stdout, "stdout"),
    forwardOutput(out, handle.stderr, "stderr"),
  ]);
  // Errors are handled below. This only prevents an unhandled rejection until then.
  outputs.catch(() => {});
  void forwardInput(handle, input, ended)
    .then(async (isDetached) => {
      if (!isDetached) return kill();
      // The client still gets the error of a program that can't be started.
      if (await handle.isRunning()) detached.open();
    })
    .catch(kill);
  if (!start.stdin) handle.stdin.end();
  const code = await detached.untilOpen(handle.exit.finally(ended.open));
  // The output is still read, and dropped because `out` has ended. Otherwise the program could not write any more.
  if (code === undefined) return;
  await outputs;
  out.push({ frame: { $case: "exec", value: { output: { $case: "exitCode", value: code } } } });
};
