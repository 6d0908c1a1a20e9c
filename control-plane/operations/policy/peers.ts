// Compares the peers in a policy with what the cluster has.
import type { ReadTx } from "#control-plane/state/types.ts";
import { PolicyMode, type Workload } from "#proto/gen/policy.ts";
import type { Service, ServiceSpec, Task } from "#proto/gen/types.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { isSetByLabels } from "#specs/policy/labels.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { DIRECTION_NAMES, DIRECTIONS } from "#specs/policy/rule-text.ts";
import { isUnmatched, similarPeer } from "#specs/policy/unmatched.ts";
import { isPeer } from "#specs/policy/verdict.ts";
import { type NetworkOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

/** The peer with its full name, if it is the short name of a service or network of the stack. */
export const fullPeer = (tx: ReadTx, stack: string, text: string): string => {
  const peer = peerOf(text);
  if (peer.kind === "name") return specName(tx.serviceByName(`${stack}_${text}`)?.spec) || text;
  const network = peer.kind === "network" ? tx.networkByName(`${stack}_${peer.name}`) : undefined;
  return network === undefined ? text : `network:${specName(network.spec)}`;
};

/** Replaces the short names of the service's stack. A policy from labels stays as they have it. */
export const withFullPeers = (tx: ReadTx, spec: ServiceSpec): ServiceSpec => {
  const stack = spec.annotations?.labels[STACK_LABEL];
  if (stack === undefined || spec.task?.policy === undefined || isSetByLabels(spec)) return spec;
  const policy = { ...spec.task.policy };
  for (const direction of DIRECTIONS)
    policy[direction] &&= {
      rules: policy[direction].rules.map((rule) => ({ ...rule, peer: fullPeer(tx, stack, rule.peer) })),
    };
  return { ...spec, task: { ...spec.task, policy } };
};

/** Warns about policies that allow more than they seem to. */
const opennessWarnings = (tx: ReadTx, owner: Workload): string[] => {
  const { id, name, policy, denyingNetworks } = owner;
  if (policy?.mode === PolicyMode.POLICY_AUDIT)
    return denyingNetworks.map(
      (network) => `${name} is in mode audit, so it accepts all connections, although ${network} denies by default`,
    );
  if (!(tx.get("service", id)?.spec?.ports ?? tx.get("task", id)?.requestedPorts)?.length) return [];
  const prefixes = policy?.allowFrom?.rules.filter(({ peer }) => peerOf(peer).kind === "prefix") ?? [];
  const addresses = prefixes.length === 0 ? [] : [...tx.all("node")].flatMap(({ status }) => status?.addr || []);
  const wide = prefixes.find(({ peer }) =>
    addresses.some((address) => isPeer(owner, peerOf(peer), { kind: "node", address })),
  );
  if (wide === undefined) return [];
  return [
    `"${wide.peer}" in allow_from of ${name} contains nodes, so their containers can use its published ports too`,
  ];
};

/** For each request, since a suggestion compares a peer with all names. */
const MOST_WARNINGS = 10;

/** Warns about peers that match nothing or too much. Reads all workloads only for peers that are not the name of a service. */
export const peerWarnings = (
  tx: ReadTx,
  services: readonly Pick<Service, "id" | "spec">[],
  containers: readonly Task[] = [],
): string[] => {
  const networkOf: NetworkOf = (id) => tx.get("network", id);
  const workloadsOf = (ofServices: typeof services, tasks: readonly Task[]): Workload[] => [
    ...ofServices.map((service) => workloadOfService(service, networkOf)),
    ...tasks.map((task) => workloadOfContainer(task, networkOf)),
  ];
  let all: Workload[] | undefined;
  const owners = workloadsOf(services, containers);
  const warnings = owners.flatMap((owner) => opennessWarnings(tx, owner));
  const most = warnings.length + MOST_WARNINGS;
  for (const owner of owners)
    for (const direction of DIRECTIONS)
      for (const peer of new Set(owner.policy?.[direction]?.rules.map((rule) => rule.peer))) {
        if (specName(tx.serviceByName(peer)?.spec) === peer || !isUnmatched(owner, direction, peer, [owner])) continue;
        all ??= workloadsOf([...tx.all("service")], tx.tasksOfService(""));
        if (!isUnmatched(owner, direction, peer, all)) continue;
        if (warnings.length === most) return [...warnings, "more peers match nothing. See `tsctl policy ls`"];
        const similar = similarPeer(owner, peer, all);
        const remedy = similar === undefined ? "The rule applies as soon as one does" : `Did you mean ${similar}?`;
        const list = `${DIRECTION_NAMES[direction].key} of ${owner.name}`;
        warnings.push(`"${peer}" in ${list} matches no service or container. ${remedy}`);
      }
  return warnings;
};
