// Counts what a node's kernel gets for two services that may only talk to each other. No container runs for that.
import { ruleEntries } from "#net/policy/encode.ts";
import { compileNetwork } from "#node-agent/network/policy/compile.ts";
import { Workload } from "#proto/gen/policy.ts";

/** The worst case: the node has all tasks. */
export const entriesFor = (replicas: number): { readonly rules: number; readonly addresses: number } => {
  const only = (peer: string) => ({ rules: [{ peer, ports: [{ protocol: "tcp", first: 5432, last: 5432 }] }] });
  const services = [
    { id: "api", name: "api", policy: { allowTo: only("db") } },
    { id: "db", name: "db", policy: { allowFrom: only("api") } },
  ].map((service, i) => ({
    workload: Workload.fromPartial(service),
    addresses: Array.from({ length: replicas }, (_, n) => `10.${i + 1}.${n >> 8}.${n & 255}/32`),
  }));
  const { subjects, addresses } = compileNetwork({
    subnets: ["10.0.0.0/14"],
    gateways: ["10.0.0.1/32"],
    nodes: [],
    subjects: new Map(services.map((service) => [service.workload.id, service])),
    owners: new Map(services.flatMap((service) => service.addresses.map((address) => [address, service.workload]))),
  });
  const rules = subjects.entries().reduce((sum, [own, { all }]) => sum + ruleEntries(own, all).size, 0);
  return { rules, addresses: addresses.size };
};
