// A bridge network connects only the tasks on one node. A label asks the scheduler to keep its services there.
import type { NetworkSpec, ServiceSpec } from "#proto/gen/types.ts";
import { isGlobal } from "#proto/model/service.ts";
import { hostPorts } from "#specs/network/ports.ts";

export const SAME_NODE_LABEL = "tswarm.same-node";

export const keepsTogether = (spec: NetworkSpec | undefined): boolean =>
  spec?.annotations?.labels[SAME_NODE_LABEL] === "true";

/** Whether all tasks of the service may run on one node. Other services are placed as if there were no label. */
export const fitsOneNode = (spec: ServiceSpec): boolean => {
  const hasFixedPort = hostPorts(spec.ports).some(({ published }) => published !== 0);
  const most = hasFixedPort ? 1 : spec.task?.placement?.maxReplicasPerNode || Number.POSITIVE_INFINITY;
  return !isGlobal(spec) && spec.replicas <= most;
};
