// The streams of one capture, one for each node. A node that fails or is lost causes a warning, and the others continue.
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { MAX_WAITING_BYTES } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { AgentStream, Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { AgentCaptureRequest, CaptureOutput } from "#proto/gen/tools.ts";
import type { Task } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { shorten } from "#proto/rpc/error-detail.ts";

export type NodeCapture = {
  /** Resolves when the node captures, or with the reason why it does not. */
  readonly started: Promise<TswarmError | undefined>;
  /** Accepts the packets of this task from the node. */
  admit(task: Task): void;
  /** Resolves when the node has sent its last packets, or is lost. */
  stop(): Promise<void>;
};

export type CaptureContext = {
  readonly state: ReadTx;
  readonly broker: Pick<Broker, "follow">;
  readonly request: AgentCaptureRequest;
  readonly out: Queue<CaptureOutput>;
  readonly signal: AbortSignal;
};

export const captureOnNode = ({ state, broker, request, out, signal }: CaptureContext, nodeId: string): NodeCapture => {
  const node = nodeNameOr(state.get("node", nodeId), nodeId);
  const names = new Map<string, string>();
  const started = Promise.withResolvers<TswarmError | undefined>();
  const abandoned = new AbortController();
  let stream: AgentStream | undefined;
  let isStopping = false;
  let isLost = false;
  const warn = (value: string): void => out.push({ output: { $case: "warning", value: shorten(value, 1_000) } });
  const passOnStop = (): void => {
    if (!isStopping) return;
    if (isLost) abandoned.abort();
    else void stream?.send({ frame: { $case: "cancel", value: true } });
  };
  const onLost = (error: TswarmError): void => {
    if (!isLost) warn(`the packets of node ${node} are missing: ${error.message}`);
    isLost = true;
    started.resolve(error);
    passOnStop();
  };
  const onOpen = (opened: AgentStream): void => {
    if (isLost || stream !== undefined) warn(`node ${node} captures again after an interruption`);
    isLost = false;
    stream = opened;
    passOnStop();
  };
  const read = async (): Promise<void> => {
    const over = AbortSignal.any([signal, abandoned.signal]);
    for await (const { frame } of broker.follow(
      nodeId,
      () => ({ $case: "capture", value: request }),
      onLost,
      over,
      onOpen,
    )) {
      const output = frame?.$case === "capture" ? frame.value.output : undefined;
      if (output?.$case === "started") started.resolve(undefined);
      if (output?.$case === "warning") warn(`node ${node}: ${output.value}`);
      if (output?.$case === "packets") {
        // A node speaks only for its own tasks.
        const task = names.get(output.value.taskId);
        const interfaceName = output.value.interfaceName.slice(0, 15);
        if (task !== undefined)
          out.push({ output: { $case: "packets", value: { ...output.value, task, node, interfaceName } } });
      }
      await out.waitForRoom(MAX_WAITING_BYTES);
    }
  };
  const ended = read().catch((thrown) => {
    const error = TswarmError.from(thrown);
    onLost(error);
    if (error.code === "not_leader") out.fail(error);
  });
  return {
    started: started.promise,
    admit: ({ id, name }) => void names.set(id, name),
    stop() {
      isStopping = true;
      passOnStop();
      return ended;
    },
  };
};
