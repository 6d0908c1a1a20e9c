// `tsctl exec`: the manager opens a stream to the node that runs the task and connects it to the client's stream.

import { fieldError, type TswarmError } from "#base/errors.ts";
import type { StateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import type { AgentStream, Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { checkNetAdminIn } from "#control-plane/operations/policy/enforceable.ts";
import { resolveTask } from "#control-plane/operations/references.ts";
import { requirePrivileged } from "#control-plane/operations/services/privileged.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { aboutTask } from "#control-plane/store/events/events-of.ts";
import type { ExecInput, ExecOutput } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded, isLive, isStandalone, observed } from "#proto/model/task.ts";
import { refuseVpnClient } from "#proto/model/vpn.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** The task of the service `ref`, if it has only one. A container of the same name comes first. */
const onlyReplica = (state: ReadTx, ref: string): Task | undefined => {
  const service = state.serviceByName(ref);
  if (service === undefined || state.containersByName(ref).length > 0) return undefined;
  const tasks = [...state.tasksOfService(service.id)].filter(isLive);
  const slots = new Set(tasks.map(({ slot, fixedNodeId }) => fixedNodeId || slot));
  // During an update, a slot has two tasks.
  return slots.size === 1 ? tasks.sort((a, b) => observed(b) - observed(a))[0] : undefined;
};

export const notRunning = ({ name, serviceName }: Task): TswarmError => {
  const list = serviceName === "" ? "ps" : `service ps ${serviceName}`;
  return fieldError("conflict", "task", `${name} is not running`, `Find a running one with \`tsctl ${list}\``);
};

/** Finds a task, or the only one of a service. Throws TswarmError: invalid, not_found, conflict (not running). */
export const runningTask = (state: ReadTx, ref: string): Task => {
  const task = onlyReplica(state, ref) ?? resolveTask(state, ref);
  // The container of a starting task may already run, and wait for its first successful health check.
  if (observed(task) < TaskState.TASK_STARTING || hasEnded(task)) throw notRunning(task);
  return task;
};

/**
 * Runs a command in a running task and yields its output and exit code. The first input must be `start`. Throws
 * TswarmError: invalid, forbidden, not_found, conflict (task not running), unavailable (node not connected).
 */
export async function* streamExec(
  state: ReadTx,
  broker: Broker,
  inputs: AsyncIterable<ExecInput>,
  call: RpcContext,
  record: StateAccess["record"] = async () => {},
): AsyncGenerator<ExecOutput> {
  const [start, rest] = await firstInput(inputs, "start", "exec");
  if (start.command.length === 0)
    throw fieldError("invalid", "command", "it is empty", "Name a program: tsctl exec TASK COMMAND");
  if (start.privileged) requirePrivileged(state, "privileged", "run privileged commands");
  const task = runningTask(state, start.ref);
  refuseVpnClient(task);
  if (start.privileged) checkNetAdminIn(state, task, "privileged");
  const type = isStandalone(task) ? "container" : "task";
  // Arguments often contain passwords.
  const recorded = record(call, {
    ...aboutTask(task, { state }),
    type,
    action: "exec",
    reason: start.command[0]!.slice(0, 255),
  });
  // Root must get into a container even if the log is slow.
  if (call.account === undefined) recorded.catch(() => {});
  else await recorded;
  const request = { $case: "exec", value: { taskId: task.id, start } } as const;
  yield* connectClient(await broker.open(task.nodeId, request), rest, call.signal);
}

/** Passes on the messages between a client and a program, until the agent has finished or the client has gone. */
export async function* connectClient(
  stream: AgentStream,
  inputs: AsyncIterator<ExecInput>,
  signal: AbortSignal,
): AsyncGenerator<ExecOutput> {
  // Close the stream explicitly when the client disconnects: the loop below notices nothing while the program prints
  // nothing.
  if (signal.aborted) stream.close();
  signal.addEventListener("abort", () => stream.close(), { once: true });
  void (async () => {
    for (let m = await inputs.next(); !m.done; m = await inputs.next())
      await stream.send({ frame: { $case: "exec", value: m.value } });
  })().catch(() => stream.close());
  try {
    for await (const { frame } of stream.frames) if (frame?.$case === "exec") yield frame.value;
  } finally {
    stream.close();
  }
}
