// Serves `tsctl kill`, `pause`, `unpause` and `top` for the containers of this node.
import { fieldError, TswarmError } from "#base/errors.ts";
import { programOutput } from "#base/linux/program.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { isEnterProcess } from "#node-agent/containers/runtime/enter.ts";
import type { ProcessesResponse } from "#proto/gen/control.ts";
import type { AgentContainerRequest, AgentFrame } from "#proto/gen/dispatcher.ts";

const PS_LIMIT_MS = 10_000;

/**
 * Selects the processes of a container from the output of ps(1). Returns undefined if it has no column PID. The last
 * column may contain blanks.
 */
export const selectProcesses = (text: string, pids: ReadonlySet<number>): ProcessesResponse | undefined => {
  const [header = "", ...lines] = text.split("\n").filter((line) => line.trim() !== "");
  const titles = header.trim().split(/\s+/);
  const at = titles.indexOf("PID");
  if (at < 0) return undefined;
  const processes = lines.flatMap((line) => {
    const fields = line.trim().split(/\s+/);
    if (!pids.has(Number(fields[at]))) return [];
    const last = titles.length - 1;
    return { values: [...fields.slice(0, last), fields.slice(last).join(" ")] };
  });
  return { titles, processes };
};

/**
 * Throws `invalid` if another column than that of the pids gets the title PID. With `-eo uid=PID,args`, processes of the host
 * would be taken for those of the container.
 */
export const checkPsArgs = (args: readonly string[]): void => {
  const wrong = args.find((word) => /=\s*PID/.test(word.replace(/(?:^-?[A-Za-z]?o|^|,)pid=PID(?=,|$)/, "")));
  if (wrong !== undefined)
    throw fieldError("invalid", "ps options", `${wrong} names another column PID`, "Choose another title");
};

const processesOf = async (
  taskId: string,
  args: readonly string[],
  { runtime, tasks }: Pick<StreamContext, "runtime" | "tasks">,
): Promise<ProcessesResponse> => {
  const name = tasks.get(taskId)?.task.name ?? taskId;
  const all = tasks.get(taskId)?.pid ? await runtime.pids(taskId) : [];
  const pids = new Set(all.filter((pid) => !isEnterProcess(pid)));
  if (pids.size === 0)
    throw fieldError("conflict", "container", `${name} is not running`, "Find a running one with `tsctl ps`");
  checkPsArgs(args);
  const { code, text } = await programOutput("ps", ["ps", ...(args.length === 0 ? ["-ef"] : args)], PS_LIMIT_MS);
  if (code !== 0) throw fieldError("invalid", "ps options", text.trim(), "See ps(1)");
  const selected = selectProcesses(text, pids);
  if (selected !== undefined) return selected;
  throw fieldError(
    "invalid",
    "ps options",
    "the output of ps has no column PID",
    "Add it, for example with -o pid,args",
  );
};

/** Throws `not_found` if the task is not on this node, `conflict` if its container does not run. */
export const serveContainerRequest = async (
  { taskId, request }: AgentContainerRequest,
  context: Pick<StreamContext, "runtime" | "tasks">,
): Promise<AgentFrame> => {
  const { requests } = context.tasks;
  if (request?.$case === "processes") {
    const value = await processesOf(taskId, request.value.psArgs, context);
    return { frame: { $case: "processes", value } };
  }
  if (request?.$case === "kill") await requests.kill(taskId, request.value.signal);
  else if (request?.$case === "pause") await requests.pause(taskId, !request.value.unpause);
  else throw new TswarmError("unsupported", "this node's version does not support this request. Upgrade the node.");
  return { frame: { $case: "done", value: true } };
};
