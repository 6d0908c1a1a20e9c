// `tsctl net capture`: collects packets from all nodes that have tasks of the target, now or later.
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { sleepWith } from "#base/sleep.ts";
import type { StateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { isTargetGone, recordCapture, resolveCaptureTarget } from "#control-plane/operations/networks/captures.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { CaptureInput, CaptureOutput, CaptureStart } from "#proto/gen/tools.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isAssigned } from "#proto/model/task.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { checkCapture, isCaptured, MAX_SNAP_LENGTH } from "#specs/network/capture.ts";
import { captureOnNode, type NodeCapture } from "./capture-nodes.ts";

/** How long the start waits for the first node, and then for the others. */
const START_MS = { first: 20_000, others: 2_000 } as const;

type CaptureOptions = {
  readonly access: StateAccess;
  readonly broker: Broker;
  readonly log: Pick<ReplicatedLog, "status">;
  readonly clock: Clock;
};

/** Adds the default length, and the managers' ports, which carry the capture too. */
const completed = (start: CaptureStart, log: CaptureOptions["log"]): CaptureStart => {
  const ports = log.status().members.map(({ addr }) => Number(addr.split(":").at(-1)) || MANAGER_PORT);
  const ownPorts = [...new Set([...start.ownPorts, ...ports])];
  return { ...start, ownPorts, snapLength: start.snapLength || MAX_SNAP_LENGTH };
};

/** Resolves when at least one node captures. Otherwise throws the error of a node, preferably that about the filter. */
const untilStarted = async (nodes: readonly NodeCapture[], clock: Clock, signal: AbortSignal): Promise<void> => {
  const sleep = sleepWith(clock);
  const errors: TswarmError[] = [];
  const first = Promise.withResolvers<boolean>();
  const all = Promise.all(
    nodes.map(({ started }) => started.then((error) => (error ? errors.push(error) : first.resolve(true)))),
  );
  void Promise.race([all, sleep(START_MS.first, signal)]).then(() => first.resolve(false));
  if (!(await first.promise))
    throw (
      errors.find(({ code }) => code === "invalid") ??
      errors[0] ??
      new TswarmError("unavailable", "no node has begun the capture: see tsctl node ls")
    );
  await Promise.race([all, sleep(START_MS.others, signal)]);
};

/**
 * Yields packets until the client stops the capture, or the target is gone. Throws TswarmError: invalid, not_found, conflict
 * (task has ended), and the error of a node if none captures.
 */
export async function* streamCapture(
  { access, broker, log, clock }: CaptureOptions,
  inputs: AsyncIterable<CaptureInput>,
  call: RpcContext,
): AsyncGenerator<CaptureOutput> {
  const { state } = access;
  const { signal } = call;
  const [start, rest] = await firstInput(inputs, "start", "a capture");
  checkCapture(start);
  const ownNode = call.peer!.nodeId;
  const target = await access.read((tx) => resolveCaptureTarget(tx, start.target, ownNode));
  if (isTargetGone(state, target))
    throw fieldError("conflict", "target", `${target.name} is not running`, "Find a running one with `tsctl ps`");

  const out = createQueue<CaptureOutput>(messageBytes);
  const warn = (value: string): void => out.push({ output: { $case: "warning", value } });
  const context = { state, broker, out, signal, request: { targetId: target.id, start: completed(start, log) } };
  const nodes = new Map<string, NodeCapture>();
  const include = (task: Task | undefined): void => {
    if (task === undefined || !isAssigned(task) || hasEnded(task) || !isCaptured(task, target.id)) return;
    if (!nodes.has(task.nodeId)) nodes.set(task.nodeId, captureOnNode(context, task.nodeId));
    nodes.get(task.nodeId)!.admit(task);
  };
  const stop = (): void => {
    unwatch();
    void Promise.all(nodes.values().map((node) => node.stop())).then(out.end);
  };
  const unwatch = state.watch(({ events }) => {
    for (const { table, object } of events) if (table === "task") include(object);
    if (!isTargetGone(state, target)) return;
    warn(`${target.type} ${target.name} has ended`);
    stop();
  });
  signal.addEventListener("abort", out.end, { once: true });
  try {
    [state.get("task", target.id), ...state.tasksOfService(target.id), ...state.tasksOfNetwork(target.id)].forEach(
      include,
    );
    if (nodes.size === 0) {
      warn(`nothing of ${target.type} ${target.name} runs yet`);
      // Some node must check the filter.
      nodes.set(ownNode, captureOnNode(context, ownNode));
    }
    await untilStarted([...nodes.values()], clock, signal);
    await access.writeAlone(call, (tx) => recordCapture(tx, target, start.filter));
    yield { output: { $case: "started", value: target } };
    void rest.next().then(({ done }) => done || stop(), out.end);
    yield* out;
  } finally {
    unwatch();
    out.end();
  }
}
