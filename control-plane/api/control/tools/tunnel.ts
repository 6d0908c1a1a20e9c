// `tsctl port-forward`: chooses a task, and passes the frames of a tunnel between the client and the task's node.
import { fieldError, TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import type { StateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import type { AgentStream, Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveWriter } from "#control-plane/operations/references.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { TunnelInput, TunnelOutput } from "#proto/gen/tools.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { byAge, isLive, isRunning, observed } from "#proto/model/task.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const MAX_WAITING_BYTES = 512 << 10;

/** The container of a starting task may already run, and wait for its first successful health check. */
const isUsable = (task: Task | undefined): boolean =>
  task !== undefined && isLive(task) && observed(task) >= TaskState.TASK_STARTING;

/** The best one first: healthy, and new, because an update replaces the old ones. Throws `conflict` if there is none. */
const candidates = (state: ReadTx, ref: string, ownNode: string | undefined): Task[] => {
  const found = resolveWriter(state, ref, ownNode);
  const tasks = ("task" in found ? [found.task] : state.tasksOfService(found.service.id)).filter(isUsable);
  if (tasks.length === 0)
    throw fieldError(
      "conflict",
      "target",
      `${ref} is not running`,
      `See \`tsctl ${"task" in found ? "ps --all" : `service ps ${ref}`}\``,
    );
  return tasks.sort((a, b) => Number(isRunning(b)) - Number(isRunning(a)) || byAge(a, b));
};

/** Throws TswarmError: invalid, not_found, conflict (nothing runs), unavailable (node not connected). */
export async function* streamTunnel(
  { state, read }: StateAccess,
  broker: Pick<Broker, "follow">,
  inputs: AsyncIterable<TunnelInput>,
  { signal, peer }: RpcContext,
): AsyncGenerator<TunnelOutput> {
  const [ref, rest] = await firstInput(inputs, "start", "a tunnel");
  const tasks = await read((tx) => candidates(tx, ref, peer?.nodeId));
  const out = createQueue<TunnelOutput>(messageBytes);
  let isStarted = false;

  const sendInputs = async (stream: AgentStream): Promise<void> => {
    for (let next = await rest.next(); !next.done; next = await rest.next()) {
      const { input } = next.value;
      if (input?.$case === "frame") await stream.send({ frame: { $case: "tunnel", value: input.value } });
    }
    await stream.send({ frame: { $case: "cancel", value: true } });
  };

  const relay = async ({ id, name, nodeId }: Task): Promise<void> => {
    const node = nodeNameOr(state.get("node", nodeId), nodeId);
    const lost = new AbortController();
    let stream: AgentStream | undefined;
    const onOpen = (opened: AgentStream): void => {
      // The connections have ended with the node's former session.
      if (stream !== undefined) lost.abort(new TswarmError("unavailable", `node ${node} was disconnected`));
      stream = opened;
    };
    const unwatch = state.watch(() => {
      if (!isStarted || isUsable(state.get("task", id))) return;
      unwatch();
      out.push({ output: { $case: "retired", value: true } });
    });
    const request = { $case: "tunnel", value: { taskId: id } } as const;
    const over = AbortSignal.any([signal, lost.signal]);
    try {
      for await (const { frame } of broker.follow(
        nodeId,
        () => request,
        (error) => lost.abort(error),
        over,
        onOpen,
      )) {
        if (frame?.$case !== "tunnel") continue;
        if (!isStarted) {
          isStarted = true;
          out.push({ output: { $case: "started", value: { task: name, node } } });
          void sendInputs(stream!).catch(out.fail);
        }
        if (frame.value.output?.$case === "frame") out.push(frame.value);
        await out.waitForRoom(MAX_WAITING_BYTES);
      }
      lost.signal.throwIfAborted();
    } finally {
      unwatch();
    }
  };

  const relayToFirstReachable = async (): Promise<void> => {
    for (const task of tasks)
      try {
        return await relay(task);
      } catch (error) {
        if (isStarted || task === tasks.at(-1)) throw error;
      }
  };
  void relayToFirstReachable().then(out.end, out.fail);
  yield* out;
}
