// All tasks with a route or a published port share the ingress network. These rules let a task send there only to its own stack,
// to the proxies and to the nodes. They keep no state, so each direction is judged by the node of its sender.
//
// A map gives the sender the number of its group, and a set has the pairs of a destination and that number. So a task adds two
// elements for each address, and no rule changes.

import { familyOf } from "#net/model/cidr.ts";
import { digestHex } from "#net/model/digest.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import { type NodeSet, nodeElement, nodeMap } from "#net/plan/nat/node-sets.ts";
import { type Chain, ipOf } from "#net/plan/nat/ruleset.ts";

const CHAIN = "confined";

/**
 * For the frames of containers. All frames for a neighbour are judged, because Linux accepts packets for each of its addresses on
 * every interface. The gateway would route packets back into the subnet.
 */
export const confinementRules = ({ mesh, subnets }: HostNetwork): string[] => {
  if (mesh === undefined) return [];
  const routedBack = subnets.map(({ subnet }) => `${ipOf(subnet)} daddr ${subnet} ether daddr ${mesh.self.mac}`);
  return [`ether daddr != ${mesh.self.mac}`, ...routedBack].map((match) => `${match} jump ${CHAIN}`);
};

/** Groups with the same number are left out, so that they stay closed to each other. */
const numbered = (groups: Readonly<Record<string, readonly string[]>>): [address: string, number: string][] => {
  const byNumber = Map.groupBy(Object.keys(groups), (name) => String(Number.parseInt(digestHex(name).slice(0, 8), 16)));
  return [...byNumber].flatMap(([number, [name, other]]) =>
    other === undefined ? groups[name!]!.map((address): [string, string] => [address, number]) : [],
  );
};

const setOf = (name: NodeSet["name"], addresses: readonly string[]): NodeSet => ({
  name,
  elements: addresses.map((address) => nodeElement(name, [address])),
});

/** The chain that `confinementRules` jump to, for the table of the bridge. */
export const confinementChains = ({ mesh, subnets, proxies = [], groups = {} }: HostNetwork): Chain[] => {
  if (mesh === undefined) return [];
  const members = [mesh.self, ...mesh.others].flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const common = [...subnets.map(({ gateway }) => gateway), ...members, ...proxies].filter(Boolean);
  const tasks = numbered(groups);
  const rules: string[] = [];
  const sets: NodeSet[] = [];
  for (const [family, [first]] of Map.groupBy(subnets, ({ subnet }) => familyOf(subnet))) {
    const ip = ipOf(first!.subnet);
    const isOwn = (address: string): boolean => familyOf(address) === family;
    const own = tasks.filter(([address]) => isOwn(address));
    const open = setOf(`confined_open${family}`, common.filter(isOwn));
    const trusted = setOf(`proxies_open${family}`, proxies.filter(isOwn));
    const [senders, receivers] = [nodeMap(`confined_groups${family}`, own), nodeMap(`confined_pairs${family}`, own)];
    sets.push(open, trusted, senders, receivers);
    rules.push(
      `${ip} daddr @${open.name} return`,
      `${ip} saddr @${trusted.name} return`,
      // The VXLAN device would route its packet by the mark.
      `meta mark set ${ip} saddr map @${senders.name} ${ip} daddr . meta mark @${receivers.name} meta mark set 0 return`,
    );
  }
  const discovery = ["ether type arp return", "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } return"];
  return [{ name: CHAIN, rules: [...rules, ...discovery, "drop"], sets }];
};
