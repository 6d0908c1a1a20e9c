// VXLAN has no authentication, so a node without a tunnel accepts it only from the addresses of other nodes.

import { familyOf } from "#net/model/cidr.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { TUNNEL_LINK } from "#net/model/ifname.ts";
import { addressSet } from "#net/plan/nat/node-sets.ts";
import { type Chain, ipOf } from "#net/plan/nat/ruleset.ts";
import { lateInput } from "#net/plan/nat/shared-chains.ts";
import { peersOf } from "#net/plan/overlay/mtu.ts";

/** A chain of its own, so that a trace can name the reason. */
export const UNKNOWN_SENDER: Chain = { name: "unknown_sender", rules: ["drop"] };

/** For the host's namespace. The ports of encrypted overlays need no such rule (encrypted-ports.ts). */
export const vxlanSenderChains = (desired: HostNetworks): Chain[] => {
  const { vtep, dataPathPort, tunnel, vxlanSenders = [] } = desired.node;
  const hasOverlays = desired.networks.some(({ driver }) => DRIVERS[driver].spansNodes);
  if (!hasOverlays || vtep === tunnel?.address) return [];
  // The kernel's socket has only the family of the VTEP.
  const family = familyOf(vtep);
  // A leader of the previous release names no senders.
  const addresses = [...vxlanSenders, ...peersOf(desired)].filter((address) => familyOf(address) === family);
  const set = addressSet("sender", family, addresses);
  const outside = tunnel ? ` iifname != "${TUNNEL_LINK}"` : "";
  const rule = `udp dport ${dataPathPort} ${ipOf(vtep)} saddr != @${set.name}${outside} goto unknown_sender`;
  return [UNKNOWN_SENDER, { ...lateInput([rule]), sets: [set] }];
};
