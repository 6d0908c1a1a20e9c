// Serves `tsctl net capture`. Packets are read in the namespaces of the containers, where they are neither encapsulated nor
// encrypted. The capture of a new container begins when it is created, before its program runs.
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { type CaptureFilter, openCaptureSocket } from "#net/kernel/capture-socket.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { isHostNetwork } from "#node-agent/containers/usage/container.ts";
import type { AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";
import type { AgentCaptureRequest, CaptureOutput } from "#proto/gen/tools.ts";
import type { Task } from "#proto/gen/types.ts";
import { isCaptured } from "#specs/network/capture.ts";
import { compileFilter, withoutPorts } from "./filter.ts";
import { followLinks } from "./follow-links.ts";
import { sendPackets } from "./send-packets.ts";

/** The kernel's buffer for an interface. It is smaller in large captures, where a slow client would cost too much memory. */
const bufferBytes = (openSockets: number): number => (openSockets < 16 ? 8 << 20 : 512 << 10);

/** If the target is a network, only the task's interface on that network belongs to it. */
const isOfTarget = ({ id, serviceId, attachments }: Task, targetId: string, name: string): boolean =>
  targetId === id ||
  targetId === serviceId ||
  attachments.some(
    ({ networkId, interfaceName }, i) => networkId === targetId && name === (interfaceName || `eth${i}`),
  );

/** Resolves when the manager has ended the capture, and all packets are in `out`. Throws `invalid` for a wrong filter. */
export const serveCapture = async (
  { targetId, start }: AgentCaptureRequest,
  { tasks, vpn }: Pick<StreamContext, "tasks" | "vpn">,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
): Promise<void> => {
  const { filter: expression, snapLength, ownPorts, interfaceName } = start!;
  const filter = await compileFilter(expression, snapLength);
  // Only tasks on the host's network need it, so the others can be captured without tcpdump.
  const hostFilter = await withoutPorts(filter, ownPorts).catch((error) => TswarmError.from(error));
  const send = (output: CaptureOutput["output"]): void => out.push({ frame: { $case: "capture", value: { output } } });
  const warn = (value: string): void => send({ $case: "warning", value });
  const failed = (what: string, error: unknown): void =>
    warn(`${what} is not captured: ${TswarmError.from(error).message}`);
  const sending = new Set<Promise<void>>();

  const filterOnHost = ({ name }: Task): CaptureFilter => {
    if (hostFilter instanceof TswarmError) throw hostFilter;
    warn(`${name} uses the host's network. TCP ports ${ownPorts.join(", ")} may carry this capture, and are left out`);
    return hostFilter;
  };

  const captureTask = (task: Task, netnsPath: string): (() => void) => {
    const isHost = isHostNetwork(netnsPath);
    const ownFilter = isHost ? filterOnHost(task) : filter;
    const names: string[] = [];
    const stop = followLinks(netnsPath, ({ index, name, kind }, gone) => {
      // Such a link only repeats the packets of another one, for example to delay them.
      if (kind === "ifb") return;
      if (!isHost && !isOfTarget(tasks.get(task.id)?.task ?? task, targetId, name)) return;
      names.push(name);
      if (interfaceName !== "" && name !== interfaceName) return;
      const captureLink = async (): Promise<void> => {
        const socket = openCaptureSocket(netnsPath, index, ownFilter, bufferBytes(sending.size));
        await sendPackets(socket, { taskId: task.id, interfaceName: name }, out, gone);
      };
      const sent: Promise<void> = captureLink()
        .catch((error) => failed(`${name} of ${task.name}`, error))
        .finally(() => sending.delete(sent));
      sending.add(sent);
    });
    if (interfaceName !== "" && !names.includes(interfaceName))
      warn(`${task.name} has no interface ${interfaceName} to capture, only: ${names.join(", ")}`);
    return stop;
  };

  const captured = new Map<string, { readonly pid: number; readonly stop: () => void }>();
  const reconcile = (taskId: string): void => {
    const found = tasks.get(taskId);
    const pid = found !== undefined && isCaptured(found.task, targetId) ? found.pid : 0;
    if (pid === (captured.get(taskId)?.pid ?? 0)) return;
    captured.get(taskId)?.stop();
    captured.delete(taskId);
    try {
      const thread = runningThread(pid);
      if (thread !== undefined) captured.set(taskId, { pid, stop: captureTask(found!.task, `/proc/${thread}/ns/net`) });
    } catch (error) {
      failed(found?.task.name ?? taskId, error);
    }
  };

  // A VPN client has a namespace, but no process.
  const reconcileClient = (id: string): void => {
    const found = vpn?.get(id);
    if (found === undefined || !isCaptured(found.task, targetId)) {
      captured.get(id)?.stop();
      return void captured.delete(id);
    }
    try {
      if (!captured.has(id)) captured.set(id, { pid: 0, stop: captureTask(found.task, found.netnsPath) });
    } catch (error) {
      failed(found.task.name, error);
    }
  };

  const unwatch = tasks.watch(reconcile);
  const unwatchClients = vpn?.watch(reconcileClient);
  try {
    for (const { id } of tasks.holders()) reconcile(id);
    send({ $case: "started", value: { type: "", id: "", name: "" } });
    for await (const { frame } of input) if (frame?.$case === "cancel") break;
  } finally {
    unwatch();
    unwatchClients?.();
    for (const { stop } of captured.values()) stop();
    await Promise.all(sending);
  }
};
