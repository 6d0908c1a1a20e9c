// `tsctl net flows`: streams who talks to whom, as the nodes count it.

import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { isSameName } from "#base/text/same-name.ts";
import { askNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { explainDenial } from "#control-plane/operations/policy/denials.ts";
import { containerByName } from "#control-plane/operations/references.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type Flow, type FlowEnd, type FlowsRequest, FlowsResponse } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { failedAttempts, MAX_FLOWS, MAX_RECENT } from "#proto/model/flow-sums.ts";
import { nodeName, objectName, STACK_LABEL, stackOf, stackOfContainer } from "#proto/model/object-names.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/**
 * A node sends up to MAX_FLOWS per second, and those of several seconds may arrive together. More are dropped, so that a
 * broken or malicious node can't fill the memory of those who add them up.
 */
const ANSWER_MS = 1_000;
const BURST_MS = 5_000;
const MAX_PORT = 65_535;
/** Names in DNS are not longer. */
const MAX_NAME = 255;

/**
 * The end with its name. The names come from the state, so that a node can't invent any. Undefined: the object no longer
 * exists.
 */
const namedEnd = (state: ReadTx, end: FlowEnd | undefined): FlowEnd | undefined => {
  if (end === undefined) return undefined;
  if (end.kind === "outside") return { kind: "outside", id: "", name: "outside", host: end.host?.slice(0, MAX_NAME) };
  if (end.kind === "name") {
    const name = end.id.slice(0, MAX_NAME);
    return { kind: "name", id: name, name: name || "other names" };
  }
  if (end.kind === "node") {
    if (end.id === PROXY_PEER) return { kind: "node", id: PROXY_PEER, name: PROXY_PEER };
    const [node = state.get("node", end.id)] = state.nodesByAddress(end.id);
    return node && { kind: "node", id: node.id, name: nodeName(node) };
  }
  const task = state.get("task", end.id);
  const service = state.get("service", task?.serviceId || end.id);
  if (service !== undefined) return { kind: "service", id: service.id, name: objectName(service) };
  return task && { kind: "container", id: task.id, name: task.name };
};

const namedFlow = (state: ReadTx, counted: Flow): Flow | undefined => {
  const flow = counted.policy ? { ...counted, policy: explainDenial(state, counted) } : counted;
  const [from, to] = [namedEnd(state, flow.from), namedEnd(state, flow.to)];
  if (from === undefined || to === undefined || flow.port > MAX_PORT) return undefined;
  // Names are looked up on all networks of the container.
  if (to.kind === "name") return { ...flow, from, to, networkId: "", network: "" };
  const network = state.get("network", flow.networkId);
  return network && { ...flow, from, to, network: objectName(network) };
};

/** The service with this name in its stack, if only one has it: "shop_web" for "web". */
const serviceInStack = (state: ReadTx, name: string): Service | undefined => {
  const found = [...state.all("service")].filter((service) => {
    const stack = service.spec?.annotations?.labels[STACK_LABEL];
    return stack !== undefined && isSameName(objectName(service), `${stack}_${name}`);
  });
  return found.length === 1 ? found[0] : undefined;
};

/** A node counts the packets of its own containers, so it knows nothing about flows between others. */
const flowsOfNode = (state: ReadTx, nodeId: string, flows: readonly Flow[]): Flow[] => {
  const own = new Set(state.tasksOfNode(nodeId).map(({ id, serviceId }) => serviceId || id));
  const isOwn = (end: FlowEnd | undefined): boolean => end?.kind !== "name" && own.has(end?.id ?? "");
  return flows.flatMap((flow) => namedFlow(state, flow) ?? []).filter(({ from, to }) => isOwn(from) || isOwn(to));
};

/** Returns a function that selects the end that the user has named. Throws `not_found` if there is none. */
const selects = (
  state: ReadTx,
  ref: string,
  field: "from" | "to",
  ownNode: string | undefined,
): ((end: FlowEnd | undefined) => boolean) => {
  if (ref === "") return () => true;
  if (ref === "outside") return (end) => end?.kind === ref;
  if (ref === PROXY_PEER) return (end) => end?.kind === "node" && end.id === ref;
  const found =
    state.get("service", ref) ??
    state.serviceByName(ref) ??
    containerByName(state, ref, ownNode) ??
    [...state.all("node")].find((node) => node.id === ref || isSameName(nodeName(node), ref)) ??
    serviceInStack(state, ref);
  if (found === undefined)
    throw fieldError(
      "not_found",
      field,
      `there is no service, container or node ${JSON.stringify(ref)}`,
      'See `tsctl service ls`, or write "outside" for everything outside of the cluster',
    );
  return (end) => end?.id === found.id;
};

/** Also selects members that are created later. Throws `not_found` if the stack has none now. */
const selectsStack = (state: ReadTx, stack: string | undefined): ((end: FlowEnd) => boolean) => {
  if (stack === undefined) return () => true;
  const isMember = ({ id }: { readonly id: string }): boolean => {
    const [service, task] = [state.get("service", id), state.get("task", id)];
    return (service ? stackOf(service) : task && stackOfContainer(task)) === stack;
  };
  if (stack === "" || !([...state.all("service")].some(isMember) || [...state.all("task")].some(isMember)))
    throw fieldError("not_found", "stack", `there is no stack ${JSON.stringify(stack)}`, "See `tsctl stack ls`");
  return (end) => end.kind !== "name" && isMember(end);
};

/** Streams new flows of all nodes until the client ends the call. Throws `not_found` for unknown ends. */
export async function* streamFlows(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  clock: Pick<Clock, "monotonic">,
  { from, to, failed, stack }: FlowsRequest,
  { signal, peer }: RpcContext,
): AsyncGenerator<FlowsResponse> {
  const [isFrom, isTo] = [selects(state, from, "from", peer?.nodeId), selects(state, to, "to", peer?.nodeId)];
  const isInStack = selectsStack(state, stack);
  const isSelected = (flow: Flow): boolean =>
    isFrom(flow.from) &&
    isTo(flow.to) &&
    (isInStack(flow.from!) || isInStack(flow.to!)) &&
    (!failed || failedAttempts(flow) > 0 || flow.policy !== undefined);
  const budgets = createBudgets(clock, BURST_MS);
  const question: Question<FlowsResponse> = {
    nodes: [...state.all("node")].map(({ id }) => id),
    watch: true,
    withNewNodes: true,
    requestFor: () => ({ $case: "flows", value: {} }),
    toAnswer(frame, nodeId) {
      if (frame?.$case !== "flows" || budgets.waitMs(nodeId) > 0) return undefined;
      const counted = frame.value.flows.slice(0, MAX_FLOWS);
      const suspected = frame.value.recent.slice(0, MAX_RECENT);
      const past = frame.value.earlier?.flows.slice(0, MAX_FLOWS) ?? [];
      const size = counted.length + suspected.length + past.length;
      budgets.spend(nodeId, (ANSWER_MS * Math.min(size, MAX_FLOWS)) / MAX_FLOWS);
      const recent = flowsOfNode(state, nodeId, suspected).filter(isSelected);
      const flows = flowsOfNode(state, nodeId, counted).filter(isSelected);
      const earlier = flowsOfNode(state, nodeId, past).filter(isSelected);
      const { early } = frame.value;
      // The first answer has no flows: the node has begun to count.
      return size > 0 && flows.length + recent.length + earlier.length === 0
        ? undefined
        : FlowsResponse.fromPartial({
            flows,
            early,
            recent,
            earlier: earlier.length > 0 ? { flows: earlier } : undefined,
          });
    },
    toFailure: (error) => FlowsResponse.fromPartial({ error }),
  };
  yield* askNodes(state, broker, question, signal);
}
