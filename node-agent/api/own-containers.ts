// Answers calls about single containers of this node without a manager. They are performed as if a manager had requested
// them, so there is only one implementation.
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { answer } from "#node-agent/api/streams/serve-stream.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import type {
  ExecInput,
  ExecOutput,
  FilesInput,
  FilesOutput,
  KillContainerRequest,
  LogsRequest,
  LogsResponse,
  PauseContainerRequest,
  ProcessesRequest,
  StatsRequest,
  StatsResponse,
} from "#proto/gen/control.ts";
import type { AgentFrame, ClientFrame, StreamRequest } from "#proto/gen/dispatcher.ts";
import type { FindOwnHandler, RpcContext } from "#proto/rpc/server.ts";

type Frame = NonNullable<AgentFrame["frame"]>;
type Request = StreamRequest["request"];
type Answer<C extends Frame["$case"]> = Extract<Frame, { readonly $case: C }>["value"];

/** Yields the answers of one kind. */
async function* answers<C extends Frame["$case"]>(
  $case: C,
  request: Request,
  context: StreamContext,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): AsyncGenerator<Answer<C>> {
  const out = createQueue<AgentFrame>(messageBytes);
  void answer(request, context, out, input, signal).then(out.end, out.fail);
  for await (const { frame } of out) if (frame?.$case === $case) yield frame.value as Answer<C>;
}

/** The messages after the first one, as a manager passes them on. */
async function* clientFrames<T>(inputs: AsyncIterable<T>, toFrame: (input: T) => ClientFrame) {
  let isFirst = true;
  for await (const input of inputs) {
    if (!isFirst) yield toFrame(input);
    isFirst = false;
  }
}

async function* none(): AsyncGenerator<ClientFrame> {}

/**
 * The calls by name. Each returns undefined if the call is not about a container of this node.
 * @param isManager whether this node is a manager, so that its users can also reach the tasks of services
 */
export const ownContainerCalls = (
  context: StreamContext,
  isManager: () => boolean,
): Readonly<Record<string, FindOwnHandler>> => {
  const { tasks } = context;

  /**
   * The id of the container that is meant, if this node has it. A name such as "web.1" means the task of a service if there is
   * one, and only the managers know that.
   */
  const idOf = (ref: string): string | undefined => {
    const id = tasks.idOf(ref);
    return id !== ref && ref.includes(".") && isManager() ? undefined : id;
  };

  const program = (
    inputs: AsyncIterable<ExecInput>,
    request: Request,
    signal: AbortSignal,
  ): AsyncIterable<ExecOutput> => {
    const frames = clientFrames(inputs, (value) => ({ frame: { $case: "exec", value } }));
    return answers("exec", request, context, frames, signal);
  };

  /** For calls that the agent answers once. */
  const once =
    <T extends { readonly ref: string }, C extends "done" | "processes">($case: C, toRequest: (value: T) => object) =>
    (first: unknown) => {
      const value = first as T;
      const taskId = idOf(value.ref);
      if (taskId === undefined) return undefined;
      const request = { $case: "container", value: { taskId, request: toRequest(value) } } as Request;
      return async (_: unknown, { signal }: RpcContext) => {
        for await (const found of answers($case, request, context, none(), signal)) return found === true ? {} : found;
        return {};
      };
    };

  return {
    exec(first) {
      const { input } = first as ExecInput;
      const taskId = input?.$case === "start" && input.value.command.length > 0 && idOf(input.value.ref);
      if (!taskId) return undefined;
      // Only the managers know whether the cluster allows more rights than the container has.
      if (input.value.privileged && !tasks.get(taskId)?.task.spec?.container?.privileged) return undefined;
      const request: Request = { $case: "exec", value: { taskId, start: input.value } };
      return (inputs: AsyncIterable<ExecInput>, { signal }) => program(inputs, request, signal);
    },
    attach(first) {
      const { input } = first as ExecInput;
      if (input?.$case !== "attach") return undefined;
      const { ref, nodeId } = input.value;
      // A new container may not be in the node's view yet.
      const taskId = nodeId !== "" && nodeId === context.nodeId() ? ref : idOf(ref);
      if (taskId === undefined) return undefined;
      const request: Request = { $case: "attach", value: { taskId, start: input.value } };
      return (inputs: AsyncIterable<ExecInput>, { signal }) => program(inputs, request, signal);
    },
    files(first) {
      const { input } = first as FilesInput;
      const taskId = input?.$case === "start" && idOf(input.value.ref);
      if (!taskId) return undefined;
      const request: Request = { $case: "files", value: { taskId, start: input.value } };
      return async function* (inputs: AsyncIterable<FilesInput>, { signal }): AsyncGenerator<FilesOutput> {
        const toFrame = (value: FilesInput): ClientFrame => ({ frame: { $case: "files", value } });
        const frames = (async function* () {
          yield* clientFrames(inputs, toFrame);
          yield toFrame({ input: { $case: "end", value: true } });
        })();
        yield* answers("files", request, context, frames, signal);
      };
    },
    logs(first) {
      const { ref, ...options } = first as LogsRequest;
      const found = tasks.get(ref);
      // The managers explain why a container without a log has none, and which services have the same name.
      if (found === undefined || found.task.spec?.container?.logging?.driver === "none") return undefined;
      return (_: LogsRequest, call): AsyncIterable<LogsResponse> => {
        const value = { ...options, taskIds: [ref], packed: call.packsLines };
        return answers("logs", { $case: "logs", value }, context, none(), call.signal);
      };
    },
    stats(first) {
      const { refs, watch, hosts, history, files = false } = first as StatsRequest;
      const [taskId = "", ...others] = refs;
      // The managers don't measure for workers.
      if (isManager() || hosts || history || others.length > 0 || tasks.get(taskId) === undefined) return undefined;
      const value = { serviceIds: [], taskIds: refs, hosts, watch, files, history: false };
      return async function* (_: StatsRequest, { signal }): AsyncGenerator<StatsResponse> {
        for await (const measured of answers("stats", { $case: "stats", value }, context, none(), signal)) {
          const task = tasks.get(taskId)?.task;
          if (task === undefined) return;
          const container = { usage: undefined, ...measured.containers[0], taskId, taskName: task.name };
          yield { ...measured, containers: [container] };
        }
      };
    },
    killContainer: once<KillContainerRequest, "done">("done", (value) => ({ $case: "kill", value })),
    pauseContainer: once<PauseContainerRequest, "done">("done", (value) => ({ $case: "pause", value })),
    processes: once<ProcessesRequest, "processes">("processes", (value) => ({ $case: "processes", value })),
  };
};
