// `tsctl debug`: describes a standalone container that joins the namespaces of a task.
import { TswarmError } from "#base/errors.ts";
import { runningTask } from "#control-plane/api/control/exec.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import type { AgentDebug, DebugRequest } from "#proto/gen/tools.ts";
import type { Task } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL, DEBUG_LABEL } from "#proto/model/container.ts";

const prepareNode = async (broker: Pick<Broker, "open">, task: Task, needsImage: boolean): Promise<AgentDebug> => {
  const stream = await broker.open(task.nodeId, { $case: "debug", value: { taskId: task.id, needsImage } });
  try {
    for await (const { frame } of stream.frames) if (frame?.$case === "debug") return frame.value;
    throw new TswarmError("unavailable", `the node of ${task.name} has not answered`);
  } finally {
    stream.close();
  }
};

/** Throws TswarmError: not_found, conflict (task not running), unavailable (node not connected), unsupported. */
export const debugContainer = async (
  state: ReadTx,
  broker: Pick<Broker, "open">,
  { ref, image, command, tty, capAdd }: DebugRequest,
): Promise<RunContainerRequest> => {
  const target = runningTask(state, ref);
  const prepared = await prepareNode(broker, target, image === "");
  const joined = `container:${target.id}`;
  const container = {
    image: image || prepared.image,
    imageDigest: image === "" ? prepared.imageDigest : "",
    command: command.length > 0 ? command : ["sh"],
    // As a subreaper, the init takes the orphans. They would otherwise become zombies of the target's first process.
    init: true,
    env: { TARGET_ROOT: `/proc/${prepared.pid}/root`, TINI_SUBREAPER: "1" },
    labels: { [AUTO_REMOVE_LABEL]: "true", [DEBUG_LABEL]: target.id },
    user: "0",
    // The kernel asks for it before it follows /proc/PID/root of another user.
    capAdd: [...new Set(["SYS_PTRACE", ...capAdd])],
    pidMode: joined,
    ipcMode: joined,
    health: { test: ["NONE"] },
    tty,
    openStdin: true,
    stdinOnce: true,
  };
  const spec = { container, networks: [{ target: joined }], drainMs: 0 };
  return RunContainerRequest.fromPartial({ spec, node: target.nodeId, awaitAttach: true });
};
