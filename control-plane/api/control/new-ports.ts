// Prepares requests that publish ports in mode ingress. Programs of a host open ports without a notification, so a node's
// description may lack them for a minute. Nodes are therefore asked for a new one before a port is checked against it.

import type { Clock } from "#base/clock.ts";
import { sameData } from "#base/same-data.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { NodeState, type PortConfig, type ServiceSpec } from "#proto/gen/types.ts";
import { ingressPorts, portDefaults, portsConflict } from "#specs/network/ports.ts";

/** Slower nodes count with their last description. */
const TIMEOUT_MS = 2_000;

const fixedPortsOf = (spec: ServiceSpec | undefined): PortConfig[] =>
  ingressPorts((spec?.ports ?? []).map(portDefaults)).filter(({ published }) => published !== 0);

/**
 * Checks whether a request must run without concurrent writes. The claims of the state can't express that a port on one
 * address conflicts with the same port on all addresses.
 */
export const hasPortOnAddress = (spec: ServiceSpec | undefined): boolean =>
  fixedPortsOf(spec).some(({ hostIp }) => hostIp !== "");

/** The same for routes, which conflict with published ports and with the certificates of other routes. */
export const hasNewRoutes = (spec: ServiceSpec | undefined, before?: ServiceSpec): boolean =>
  spec !== undefined && spec.routes.length > 0 && !sameData(spec.routes, before?.routes);

/** Agents hold the ports that are published already, so no program can have opened them. */
const isNew = (state: ReadTx, port: PortConfig): boolean =>
  !state
    .servicesByPort(port.protocol, port.published)
    .some(({ ports }) => ports.some((other) => portsConflict(other, port)));

/** If one of the specs has a new port, resolves when the state has the present listeners of the nodes. Never rejects. */
export const refreshListeners = async (
  state: ReadTx,
  broker: Pick<Broker, "open">,
  clock: Pick<Clock, "after">,
  specs: readonly (ServiceSpec | undefined)[],
): Promise<void> => {
  const startsProxies = !state.hasRoutes() && specs.some((spec) => hasNewRoutes(spec));
  if (!startsProxies && !specs.some((spec) => fixedPortsOf(spec).some((port) => isNew(state, port)))) return;
  const { promise: timeout, resolve: giveUp } = Promise.withResolvers<void>();
  const cancel = clock.after(TIMEOUT_MS, giveUp);
  const ask = async (nodeId: string): Promise<void> => {
    const stream = await broker.open(nodeId, { $case: "describe", value: {} });
    void timeout.then(stream.close);
    // The stream has no frames. It ends when the description is committed.
    for await (const _frame of stream.frames);
  };
  const ready = [...state.all("node")].filter(({ status }) => status?.state === NodeState.NODE_READY);
  await Promise.race([Promise.allSettled(ready.map(({ id }) => ask(id))), timeout]);
  cancel();
  giveUp();
};
