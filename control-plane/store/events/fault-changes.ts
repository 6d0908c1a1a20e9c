import type { Event } from "#proto/gen/control.ts";
import type { Cluster } from "#proto/gen/types.ts";
import { faultsOf, faultText } from "#proto/model/fault.ts";

/** The injected faults that only the first of two versions of the cluster has. */
export const faultsOnlyIn = (
  cluster: Cluster | undefined,
  other: Cluster | undefined,
): Pick<Event, "id" | "name" | "reason">[] =>
  faultsOf(cluster)
    .filter(({ id }) => !faultsOf(other).some((fault) => fault.id === id))
    .map((fault) => ({ id: fault.id, name: fault.id, reason: faultText(fault) }));
