// Chooses the published ports at which containers appear with the address of their workload (docs/design/policy-names.md). Pure.
import { type Family, familyOf } from "#net/model/cidr.ts";
import type { Relay, RestrictedPorts } from "#net/model/host-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { hostPortOf } from "#node-agent/network/desired/desired-networks.ts";
import { PolicyMode, type Workload } from "#proto/gen/policy.ts";
import type { PortConfig } from "#proto/gen/types.ts";
import { withWorkloadAddresses } from "#specs/policy/addresses.ts";
import { verdictOf } from "#specs/policy/verdict.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";
import { entrancesOf, nodeAddresses, type ShortcutView } from "./shortcuts.ts";

type PortsView = ShortcutView & Pick<View, "endpoints">;

const relaysOf = ({ endpoints }: PortsView, byNode: ReadonlyMap<string, readonly string[]>, self: string): Relay[] =>
  [...endpoints.values().filter(({ taskId, nodeId }) => taskId === "" && nodeId !== self)].flatMap((member) =>
    (byNode.get(member.nodeId) ?? [])
      .map((address) => ({ address, via: member[`ipv${familyOf(address)}`] }))
      .filter(({ via }) => via !== ""),
  );

/** By server and client. A workload that changes is a new object. */
const verdicts = new WeakMap<Workload, WeakMap<Workload, Map<string, boolean>>>();

const isDenied = (client: Workload, server: Workload, port: PortConfig, family: Family): boolean => {
  const byClient = verdicts.get(server) ?? new WeakMap<Workload, Map<string, boolean>>();
  const known = byClient.get(client) ?? new Map<string, boolean>();
  verdicts.set(server, byClient.set(client, known));
  const { protocol } = hostPortOf(port);
  const key = `${port.target}/${protocol} ${family}`;
  if (!known.has(key)) {
    const ends = { from: { kind: "workload", workload: client }, to: { kind: "workload", workload: server } } as const;
    const { outcome } = verdictOf(withWorkloadAddresses({ ...ends, protocol, port: port.target }, family));
    known.set(key, outcome === "denied");
  }
  return known.get(key)!;
};

/** Undefined if there are none. The view's tasks are on the node `self`. */
export const restrictedPorts = (view: PortsView, self: string): RestrictedPorts | undefined => {
  if (!view.workloads.values().some(({ hasAddress }) => hasAddress)) return undefined;
  const byNode = nodeAddresses(view, self);
  const own = new Set(byNode.get(self));
  const relays = relaysOf(view, byNode, self);
  const reachable = new Set([...own, ...relays.map(({ address }) => address)]);
  const workloads = Object.fromEntries(view.tasks.values().map((task) => [task.id, workloadIdOf(task)]));
  const clients = [...new Set(Object.values(workloads))].flatMap((id) => view.workloads.get(id) ?? []);
  const ports = entrancesOf(view, self).flatMap(({ port, workloadId, taskId, addresses: all }) => {
    const server = view.workloads.get(workloadId);
    if (server?.policy?.allowFrom === undefined) return [];
    // An address without a relay is closed to containers, but mode audit denies nothing.
    const used = server.policy.mode === PolicyMode.POLICY_AUDIT ? all.filter((address) => reachable.has(address)) : all;
    return [...Map.groupBy(used, familyOf)].map(([family, addresses]) => ({
      ...hostPortOf(port),
      addresses,
      isLocal: addresses.some((address) => own.has(address)),
      backendKey: `${taskId ?? workloadId}:${port.target}`,
      deniedTo: clients.filter((client) => isDenied(client, server, port, family)).map(({ id }) => id),
    }));
  });
  return ports.length === 0 ? undefined : { ports, relays, workloads };
};
