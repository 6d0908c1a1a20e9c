// Combines flows to very many ports, as a port scan or a protocol with changing ports causes them. Pure.
import type { Flow } from "#proto/gen/control.ts";
import { createFlowSums } from "#proto/model/flow-sums.ts";

/** Between two ends, on one network, and within a second. */
const MAX_PORTS = 50;

/** Replaces flows that differ only in the port by their sum with port 0, if there are too many of them. */
export const combineManyPorts = (flows: readonly Flow[]): Flow[] => {
  const groups = Map.groupBy(flows, ({ from, to, networkId, protocol, otherProtocol }) =>
    [from?.id, to?.id, to?.host, networkId, otherProtocol ?? protocol].join(" "),
  );
  return [...groups.values()].flatMap((group) => {
    if (group.length <= MAX_PORTS) return group;
    const sums = createFlowSums();
    for (const flow of group) sums.add({ ...flow, port: 0 });
    return sums.all();
  });
};
