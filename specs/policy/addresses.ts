// The addresses that workloads have at published ports, where the two ends share no network.
import type { Family } from "#net/model/cidr.ts";
import { workloadAddress } from "#net/model/workload-address.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { Connection, Party } from "./verdict.ts";

type Workloads = ReadonlyMap<string, Workload>;

const known = new WeakMap<Workloads, Workloads>();

/** An address that two workloads have stands for neither. */
export const workloadsByAddress = (byId: Workloads): Workloads => {
  if (known.has(byId)) return known.get(byId)!;
  const pairs = byId
    .values()
    .filter(({ hasAddress }) => hasAddress)
    .flatMap((workload) =>
      ([4, 6] as const).map((family) => [workloadAddress(workload.id, family), workload] as const),
    );
  const groups = Map.groupBy(pairs, ([address]) => address);
  const byAddress = new Map(groups.values().flatMap((same) => (same.length === 1 ? same : [])));
  known.set(byId, byAddress);
  return byAddress;
};

export const withWorkloadAddresses = (connection: Connection, family: Family): Connection => {
  const addressed = (party: Party): Party =>
    party.kind === "workload" ? { ...party, address: workloadAddress(party.workload.id, family) } : party;
  return { ...connection, from: addressed(connection.from), to: addressed(connection.to) };
};
