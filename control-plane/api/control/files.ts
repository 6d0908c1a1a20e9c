// `tsctl cp`, `diff`, `export` and `commit`: the manager connects the client's stream with the node that has the container.
import { fieldError } from "#base/errors.ts";
import { nodeOfVolume } from "#control-plane/api/control/volumes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveNode, resolveTask } from "#control-plane/operations/references.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { refuseIfMoving } from "#control-plane/volumes/move/begin.ts";
import type { FilesInput, FilesOutput, FilesStart } from "#proto/gen/control.ts";
import { refuseVpnClient } from "#proto/model/vpn.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

type Place = { readonly nodeId: string; readonly taskId: string };

const placeOf = async (state: ReadTx, broker: Broker, { volume, node, ref }: FilesStart): Promise<Place> => {
  if (volume !== "") {
    const nodeId = node === "" ? await nodeOfVolume(state, broker, volume) : resolveNode(state, node).id;
    return { nodeId, taskId: "" };
  }
  const task = resolveTask(state, ref);
  refuseVpnClient(task);
  const { id, nodeId, name } = task;
  if (nodeId !== "") return { nodeId, taskId: id };
  throw fieldError("conflict", "container", `${name} has no node yet`, "Wait until it is assigned to one");
};

/**
 * Passes on the client's archive and the node's answers. Throws TswarmError: invalid, not_found, unavailable (node not
 * connected), and the errors of the node.
 */
export async function* streamFiles(
  state: ReadTx,
  broker: Broker,
  inputs: AsyncIterable<FilesInput>,
  { signal }: RpcContext,
): AsyncGenerator<FilesOutput> {
  const [start, rest] = await firstInput(inputs, "start", "a call for files");
  const { nodeId, taskId } = await placeOf(state, broker, start);
  if (start.volume !== "" && start.request?.$case === "write") refuseIfMoving(state, start.volume, nodeId);
  const stream = await broker.open(nodeId, { $case: "files", value: { taskId, start } });
  if (signal.aborted) stream.close();
  signal.addEventListener("abort", () => stream.close(), { once: true });
  const send = (value: FilesInput): Promise<void> => stream.send({ frame: { $case: "files", value } });
  void (async () => {
    for (let m = await rest.next(); !m.done; m = await rest.next()) await send(m.value);
    await send({ input: { $case: "end", value: true } });
  })().catch(() => stream.close());
  try {
    for await (const { frame } of stream.frames) if (frame?.$case === "files") yield frame.value;
  } finally {
    stream.close();
  }
}
