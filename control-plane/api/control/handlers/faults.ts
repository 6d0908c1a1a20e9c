// `tsctl net fault`. A change is answered when the nodes have confirmed it.
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import {
  addFault,
  dropFaults,
  faultWarnings,
  nodesOfFault,
  removeFault,
} from "#control-plane/operations/networks/faults.ts";
import type { ConfirmFaultRequest, Fault } from "#proto/gen/fault.ts";
import type { Node } from "#proto/gen/types.ts";
import { faultsOf } from "#proto/model/fault.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { timeLeft } from "#specs/network/fault.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

/** Includes the time for an agent to restart, or to find a new leader. */
const CONFIRM_MS = 15_000;

export const faultHandlers = (
  access: StateAccess,
  dispatcher: Pick<Dispatcher, "broker" | "faultRemainingMs">,
  clock: Pick<Clock, "after">,
) => {
  const { state } = access;

  /** Resolves with the reason if the node does not confirm. Rejects if this manager no longer leads. */
  const ask = async (node: Node, value: ConfirmFaultRequest, signal: AbortSignal): Promise<string | undefined> => {
    if (isLost(node)) return `${nodeName(node)} is down`;
    const late = new AbortController();
    const cancel = clock.after(CONFIRM_MS, () => late.abort());
    try {
      const until = AbortSignal.any([signal, late.signal]);
      for await (const { frame } of dispatcher.broker.follow(
        node.id,
        () => ({ $case: "fault", value }),
        () => {},
        until,
      ))
        if (frame?.$case === "done") return undefined;
      return `${nodeName(node)} does not answer`;
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (error.code === "not_leader") throw error;
      return `${nodeName(node)} reports "${error.message}"`;
    } finally {
      cancel();
    }
  };

  const askAll = async (nodes: readonly Node[], request: ConfirmFaultRequest, { signal }: RpcContext) =>
    Promise.all(nodes.map((node) => ask(node, request, signal)));

  const present = (fault: Fault): Fault => ({
    ...fault,
    remainingMs: dispatcher.faultRemainingMs(fault),
    warnings: faultWarnings(state, fault.spec!),
  });

  return {
    async addFault(request, call) {
      const fault = await access.writeAlone(call, (tx, ctx) => addFault(tx, ctx, request));
      const { id } = fault;
      const nodes = nodesOfFault(state, fault.spec!).filter((node) => !isLost(node));
      const failures = await askAll(nodes, { id, removed: false }, call);
      const failure = failures.find(Boolean);
      if (failure === undefined) return present(fault);
      await access.writeAlone(call, (tx) => dropFaults(tx, (other) => other.id === id));
      const confirmed = nodes.filter((_, i) => failures[i] === undefined);
      await askAll(confirmed, { id, removed: true }, call);
      throw fieldError("conflict", "fault", `it was taken back, because ${failure}`, "See `tsctl status`");
    },
    listFaults: () => access.read((tx) => ({ faults: faultsOf(tx.cluster()).map(present) })),
    async removeFault(request, call) {
      const { id, spec, remainingMs } = await access.writeAlone(call, (tx) => present(removeFault(tx, request.id)));
      const failure = (await askAll(nodesOfFault(state, spec!), { id, removed: true }, call)).find(Boolean);
      if (failure === undefined) return {};
      const left = timeLeft(remainingMs);
      const remedy = `It ends there when the node is back, and in ${left} at the latest`;
      throw fieldError("conflict", `fault ${id}`, `it was removed, but ${failure}`, remedy);
    },
  } satisfies ControlHandlers;
};
