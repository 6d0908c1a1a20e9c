// `tsctl stats` and `tsctl node stats`: streams the resource usage that the nodes measure.
import { askNodes, chosenNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveWriter } from "#control-plane/operations/references.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type StatsRequest, StatsResponse, type UsageHistory } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";
import { MAX_SAMPLES } from "#proto/model/usage-history.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** A node reports only about itself and the services of its tasks, once for each. */
const ownHistories = (state: ReadTx, nodeId: string, { histories }: StatsResponse): UsageHistory[] => {
  const allowed = new Set(["", ...state.tasksOfNode(nodeId).map(({ serviceId }) => serviceId)]);
  return histories
    .filter(({ serviceId }) => allowed.delete(serviceId))
    .map(({ serviceId, samples }) => ({ serviceId, samples: samples.slice(-MAX_SAMPLES) }));
};

/** Streams an answer of each node, and with `watch` a new one every second. Throws `not_found` for unknown references. */
export async function* streamStats(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  { refs, nodes, hosts, watch, files = false, history = false, ...request }: StatsRequest,
  { signal, peer }: RpcContext,
): AsyncGenerator<StatsResponse> {
  // Containers that don't run have files too.
  const all = request.all || files;
  const writers = refs.map((ref) => resolveWriter(state, ref, peer?.nodeId));
  const serviceIds = writers.flatMap((writer) => ("service" in writer ? [writer.service.id] : []));
  const taskIds = writers.flatMap((writer) => ("task" in writer ? [writer.task.id] : []));
  const isSelected = (task: Task): boolean =>
    refs.length === 0 || serviceIds.includes(task.serviceId) || taskIds.includes(task.id);
  const hasSelected = (nodeId: string): boolean =>
    state.tasksOfNode(nodeId).some((task) => isSelected(task) && (all || !hasEnded(task)));

  // The names come from the state, so that a node can't report usage for tasks of other nodes.
  const namedContainers = (nodeId: string, { containers }: StatsResponse): StatsResponse["containers"] => {
    const measured = new Map(containers.map((container) => [container.taskId, container]));
    return state
      .tasksOfNode(nodeId)
      .filter((task) => isSelected(task) && (all || measured.has(task.id)))
      .map(({ id, name }) => ({ usage: undefined, ...measured.get(id), taskId: id, taskName: name }));
  };

  const ids = chosenNodes(state, nodes);
  const question: Question<StatsResponse> = {
    // While a client watches a service, new tasks of it can start on any node.
    nodes: watch || hosts || refs.length === 0 ? ids : ids.filter(hasSelected),
    watch,
    withNewNodes: nodes.length === 0,
    requestFor: () => ({ $case: "stats", value: { serviceIds, taskIds, hosts, watch, files, history } }),
    toAnswer(frame, nodeId) {
      if (frame?.$case !== "stats") return undefined;
      if (history) return StatsResponse.fromPartial({ histories: ownHistories(state, nodeId, frame.value) });
      const { host } = frame.value;
      return StatsResponse.fromPartial(hosts ? { host } : { containers: namedContainers(nodeId, frame.value) });
    },
    toFailure: (error, nodeId) =>
      refs.length === 0 || hasSelected(nodeId) ? StatsResponse.fromPartial({ error }) : undefined,
  };
  yield* askNodes(state, broker, question, signal);
}
