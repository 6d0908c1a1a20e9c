// The calls of the Control API for standalone containers and other tasks.

import { TswarmError } from "#base/errors.ts";
import { askContainer } from "#control-plane/api/control/attach.ts";
import type { ImageResolver } from "#control-plane/api/control/resolve-images.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { tieToUser } from "#control-plane/operations/cluster/users.ts";
import { recordRefusedStart } from "#control-plane/operations/container/container-runs.ts";
import { runInService, versionWarnings } from "#control-plane/operations/container/run-in-service.ts";
import { nodeForContainer } from "#control-plane/operations/container/volume-node.ts";
import * as ops from "#control-plane/operations/index.ts";
import { addVpnClient } from "#control-plane/operations/networks/vpn-clients.ts";
import { taskOpenings } from "#control-plane/operations/openings/containers.ts";
import { containerPortWarnings } from "#control-plane/operations/policy/database-ports.ts";
import { enforcementWarnings, networksOf } from "#control-plane/operations/policy/enforceable.ts";
import { containerResetWarnings } from "#control-plane/operations/policy/resets.ts";
import { policyWarnings } from "#control-plane/operations/policy/warnings.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { WriteOptions } from "#control-plane/store/replicated-state.ts";
import type { Task } from "#proto/gen/types.ts";
import { isUp } from "#proto/model/container.ts";
import { isRunning, isStandalone } from "#proto/model/task.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { rawSocketWarnings } from "#specs/policy/enforceable.ts";
import { withLiveSettings } from "#specs/policy/live-settings.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";
import { checkOpenings, type Permission } from "./openings.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

/** Maximum time that connecting or disconnecting a network waits for the node to change the interfaces. */
const INTERFACE_TIMEOUT_MS = 5_000;

/** Several nodes can have a container with the same name. The name then means that of the node on which the user works. */
const idOnOwnNode = (state: ReadTx, ref: string, { peer }: RpcContext): string =>
  state.containersByName(ref).length > 1 ? ops.resolveTask(state, ref, peer?.nodeId).id : ref;

const onOwnNode = <R extends { readonly ref: string }>(state: ReadTx, request: R, call: RpcContext): R => ({
  ...request,
  ref: idOnOwnNode(state, request.ref, call),
});

/** Two containers that start at the same time could get the same port of their node. */
const howToStart = (state: ReadTx, ref: string): WriteOptions => {
  const [task] = [state.get("task", ref) ?? state.containersByName(ref)].flat();
  return { alone: task?.requestedPorts.length !== 0 };
};

/** Compose and other clients set up the networks of a container one by one, before they start it. */
const connectPermission = (task: Task, { allowOpening }: Permission): Permission => ({
  allowOpening: allowOpening || (isStandalone(task) && !isUp(task)),
  remedy: "If you mean that, add --allow-opening. With docker, stop the container first, or update its service",
});

type Change<R> = (tx: Tx, ctx: WriteContext, request: R) => Task;

/** A handler that begins a run. A refusal discards the transaction of `start`, so a second one records it. */
const beginRun =
  <R extends { readonly ref: string }>({ state, write, current }: StateAccess, start: Change<R>) =>
  async (given: R, call: RpcContext): Promise<{ task: Task }> => {
    const request = onOwnNode(state, given, call);
    const { ref } = request;
    try {
      const task = await write(call, (tx, ctx) => start(tx, ctx, request), howToStart(state, ref));
      return { task: current("task", task) };
    } catch (error) {
      // After other errors the request was wrong, can be repeated, or may have succeeded.
      if (error instanceof TswarmError && ["conflict", "exhausted", "forbidden"].includes(error.code))
        await write(call, (tx) => recordRefusedStart(tx, ref, error), howToStart(state, ref)).catch(() => {});
      throw error;
    }
  };

export const containerHandlers = (
  access: StateAccess,
  { broker, caughtUp }: Pick<Dispatcher, "broker" | "caughtUp">,
  resolve: ImageResolver,
) => {
  const { state, read, write, current } = access;
  const changeNetworks =
    <R extends { readonly task: string } & Permission>(change: Change<R>) =>
    async (given: R, call: RpcContext): Promise<{ task: Task; warnings: string[] }> => {
      const request = { ...given, task: idOnOwnNode(state, given.task, call) };
      const { opened = [], ...task } = await write(call, (tx, ctx) => {
        const after = change(tx, ctx, request);
        const before = state.get("task", after.id)!;
        const openings = taskOpenings(tx, before, after);
        return { ...after, opened: checkOpenings(tx, call, "command", openings, connectPermission(before, request)) };
      });
      await caughtUp(task.nodeId, INTERFACE_TIMEOUT_MS);
      return { task: current("task", task), warnings: opened };
    };
  return {
    listTasks: ({ filters }) => read((tx) => ({ tasks: ops.selectTasks(tx, filters) })),
    getTask: (request, call) => read((tx) => ({ task: ops.resolveTask(tx, onOwnNode(state, request, call).ref) })),
    async runContainer(given, call) {
      const byWorker = call.peer?.role === "worker";
      const node = nodeForContainer(state, given, byWorker);
      const request = { ...given, node };
      const runsOn = node === "" ? "" : ops.resolveNode(state, node).id;
      // A worker asks the registry itself. It must not use the leader's credentials and network.
      const asking = byWorker ? { nodeId: call.peer.nodeId } : {};
      const answers = await resolve(call, [request.spec?.container], { runsOn, ...asking });
      const how = { alone: request.ports.length > 0 };
      const task = await write(call, (tx, ctx) => ops.runContainer(tx, ctx, { ...request, byWorker }, answers), how);
      const discarded = ops.discardWarnings(request.spec!.container!, task.spec!.container!);
      // Workers may not see what other nodes have.
      const ofPolicy = task.byWorker ? containerPortWarnings(task) : policyWarnings(state, [], [task]);
      return {
        task: current("task", task),
        warnings: [...discarded, ...ofPolicy, ...enforcementWarnings(state, task.spec)],
      };
    },
    async runInService(request, call) {
      const task = await write(call, (tx, ctx) => tieToUser(tx, runInService(tx, ctx, request), call.account));
      const warnings = [...versionWarnings(state, task, request), ...enforcementWarnings(state, task.spec)];
      return { task: current("task", task), warnings };
    },
    addVpnClient: (request, call) => write(call, (tx, ctx) => addVpnClient(tx, ctx, request), { alone: true }),
    startContainer: beginRun(access, ops.startContainer),
    restartContainer: beginRun(access, ops.restartContainer),
    async connectNetwork(request, call) {
      const { task, warnings } = await changeNetworks(ops.connectNetwork)(request, call);
      const spec = withLiveSettings(task.spec!, state.get("service", workloadIdOf(task)));
      const ofSockets = isRunning(task) ? rawSocketWarnings(spec, networksOf(state, spec, [task])) : [];
      return { task, warnings: [...warnings, ...ofSockets] };
    },
    disconnectNetwork: changeNetworks(ops.disconnectNetwork),
    async stopContainer(given, call) {
      const request = onOwnNode(state, given, call);
      const task = await write(call, (tx, ctx) => ops.stopContainer(tx, ctx, request));
      return { task: current("task", task) };
    },
    async updateContainer(given, call) {
      const request = onOwnNode(state, given, call);
      const {
        opened = [],
        resets = [],
        ...task
      } = await write(call, (tx, ctx) => {
        const before = ops.resolveTask(tx, request.ref);
        const updated = ops.updateContainer(tx, ctx, request);
        const opened = checkOpenings(tx, call, "update", taskOpenings(tx, before, updated), request);
        return { ...updated, opened, resets: containerResetWarnings(tx, before, updated) };
      });
      const warnings = [...opened, ...resets, ...ops.discardWarnings(request, task.spec!.container!)];
      if (request.policy) warnings.push(...enforcementWarnings(state, task.spec));
      if (request.policy && call.peer?.role !== "worker") warnings.push(...policyWarnings(state, [], [task]));
      return { task: current("task", task), warnings };
    },
    async killContainer(request) {
      await askContainer(state, broker, request.ref, { $case: "kill", value: request });
      return {};
    },
    async pauseContainer(request) {
      await askContainer(state, broker, request.ref, { $case: "pause", value: request });
      return {};
    },
    async processes(request) {
      const answer = await askContainer(state, broker, request.ref, { $case: "processes", value: request });
      return answer?.$case === "processes" ? answer.value : { titles: [], processes: [] };
    },
    async removeContainer(request, call) {
      const task = await write(call, (tx, ctx) => ops.removeContainer(tx, ctx, onOwnNode(state, request, call)));
      return { id: task.id };
    },
  } satisfies ControlHandlers;
};
