// Calls that the node of a container answers: `tsctl attach`, `kill`, `pause`, `unpause` and `top`.

import { fieldError, TswarmError } from "#base/errors.ts";
import { connectClient, notRunning } from "#control-plane/api/control/exec.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveTask } from "#control-plane/operations/references.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import type { ExecInput, ExecOutput } from "#proto/gen/control.ts";
import type { AgentContainerRequest, AgentFrame } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isStandalone, isStarted } from "#proto/model/task.ts";
import { refuseVpnClient } from "#proto/model/vpn.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import { unknownOutcome } from "#proto/rpc/lost-connection.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Resolves with the node of a task as soon as it has one. Throws `not_found` if the task is removed before. */
const untilAssigned = async (
  state: ReadTx & Pick<State, "watch">,
  task: Task,
  signal: AbortSignal,
): Promise<string> => {
  if (task.nodeId !== "") return task.nodeId;
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const look = (): void => {
    const now = state.get("task", task.id);
    if (now === undefined) reject(fieldError("not_found", "container", `${task.name} was removed`, "See `tsctl ps`"));
    else if (now.nodeId !== "") resolve(now.nodeId);
  };
  const stop = state.watch(look);
  signal.addEventListener("abort", () => reject(new TswarmError("cancelled", "the client has gone")), { once: true });
  return promise.finally(stop);
};

/**
 * Connects a client to the first process of a container, at its next start if it does not run. The first input must be
 * `attach`. Throws TswarmError: invalid, not_found, conflict (task of a service that does not run), unavailable (node not
 * connected).
 */
export async function* streamAttach(
  state: ReadTx & Pick<State, "watch">,
  broker: Broker,
  inputs: AsyncIterable<ExecInput>,
  { signal }: RpcContext,
): AsyncGenerator<ExecOutput> {
  const [start, rest] = await firstInput(inputs, "attach", "attach");
  const task = resolveTask(state, start.ref);
  refuseVpnClient(task);
  if (!isStandalone(task) && !isStarted(task)) throw notRunning(task);
  const nodeId = await untilAssigned(state, task, signal);
  const request = { $case: "attach", value: { taskId: task.id, start } } as const;
  yield* connectClient(await broker.open(nodeId, request), rest, signal);
}

/**
 * Sends a request to the node of a container, and returns its answer. Throws TswarmError: not_found, conflict (not
 * running), unavailable (node not connected), unknown_outcome.
 */
export const askContainer = async (
  state: ReadTx,
  broker: Pick<Broker, "open">,
  ref: string,
  request: AgentContainerRequest["request"],
): Promise<AgentFrame["frame"]> => {
  const task = resolveTask(state, ref);
  refuseVpnClient(task);
  if (task.nodeId === "" || hasEnded(task))
    throw fieldError("conflict", "container", `${task.name} is not running`, "Find a running one with `tsctl ps`");
  const stream = await broker.open(task.nodeId, { $case: "container", value: { taskId: task.id, request } });
  try {
    for await (const { frame } of stream.frames) return frame;
    throw new TswarmError("unavailable", `the node of ${task.name} has not answered`);
  } catch (error) {
    const isLost = error instanceof TswarmError && error.retryable;
    throw isLost && request?.$case !== "processes" ? unknownOutcome(error) : error;
  } finally {
    stream.close();
  }
};
