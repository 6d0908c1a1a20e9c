// An address or hostname belongs to one node at a time. Nodes report their own address and hostname, so such a claim
// must not take either from another node that is still there.

import { fieldError, firstOf } from "#base/errors.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { blockOf, formatBlock } from "#net/ipam/prefix.ts";
import { contains, splitPrefix } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type Node, NodeState } from "#proto/gen/types.ts";
import { isGone, stateOf } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";

/**
 * Claims `addr` for a node that opens a session. Another node with this address is set to down: its host was
 * reinstalled, or it never had the address. A node that is down keeps its address unless it has left the cluster;
 * otherwise any node could impersonate it. `mayTake` decides whether this session proves that the address has moved to
 * the new node. Throws TswarmError `conflict`.
 */
export const claimAddress = (
  tx: Tx,
  ctx: WriteContext,
  nodeId: string,
  addr: string,
  mayTake: (nodeId: string) => boolean,
): void => {
  const subnet = tx.cluster()?.tunnels?.subnet;
  if (subnet && contains(subnet, addr) && tx.get("node", nodeId)?.tunnel?.address !== addr)
    throw fieldError(
      "conflict",
      "addr",
      `${addr} is in the subnet of the tunnels`,
      "Choose another one with --advertise-addr",
    );
  for (const other of tx.nodesByAddress(addr)) {
    if (other.id === nodeId || stateOf(other) === NodeState.NODE_STATE_UNKNOWN || other.status?.left) continue;
    const name = nodeName(other);
    if (!mayTake(other.id))
      throw fieldError(
        "conflict",
        "addr",
        `${addr} is the address of node ${name} (${other.id})`,
        "Give this node another address with --advertise-addr. " +
          `If it replaces the other node, remove that one first (tsctl node rm ${other.id})`,
      );
    if (isGone(other)) continue;
    const message = `its address ${addr} now belongs to node ${nodeId}`;
    tx.put("node", { ...other, status: { addr, state: NodeState.NODE_DOWN, message, since: ctx.now, left: false } });
  }
};

const ALIAS_ID_LENGTH = 5;
/** The stored items of `Node.refused` have the form "FIELD: REASON". */
const HOSTNAME_FIELD = "hostname: ";

/** A unique name such as "web1-k3j9x" for a node whose hostname belongs to another node. */
const aliasOf = (tx: Tx, hostname: string, id: string): string => {
  let length = ALIAS_ID_LENGTH;
  const alias = (): string => `${hostname}-${id.slice(0, length)}`;
  while (length < id.length && tx.nodesByHostname(alias()).some((other) => other.id !== id)) length++;
  return alias();
};

const hasAliasOf = ({ id, description }: Node, hostname: string): boolean =>
  description?.hostname.startsWith(`${hostname}-${id.slice(0, ALIAS_ID_LENGTH)}`) ?? false;

const isOlder = (a: Node, b: Node): boolean => {
  const difference = (a.meta?.createdAt ?? 0) - (b.meta?.createdAt ?? 0);
  return difference < 0 || (difference === 0 && a.id < b.id);
};

/**
 * Returns the hostname under which the cluster knows the node: the reported one (`wanted`), or an alias while another
 * node has it. The other node loses the hostname if it never opened a session, has left the cluster, or is down and had
 * the address `addr`. In the last case its host has joined again as a new node. If two nodes have the same hostname,
 * the older one keeps it. `addr` is empty if the node has not proved yet that it has its address.
 */
export const claimHostname = (
  tx: Tx,
  nodeId: string,
  addr: string,
  wanted: string,
): { readonly hostname: string; readonly refused: readonly string[] } => {
  if (wanted === "") return { hostname: "", refused: [] };
  const known = tx.get("node", nodeId);
  const current = known?.description?.hostname === wanted ? known : undefined;
  const losesHostname = (other: Node): boolean => {
    const state = stateOf(other);
    const hadAddress = addr !== "" && other.status?.addr === addr;
    if (state === NodeState.NODE_DOWN && (other.status?.left || hadAddress)) return true;
    return state === NodeState.NODE_STATE_UNKNOWN || (current !== undefined && isOlder(current, other));
  };
  const others = tx.nodesByHostname(wanted).filter((other) => other.id !== nodeId);
  const holder = others.find((other) => !losesHostname(other));
  if (holder !== undefined) {
    const hostname = aliasOf(tx, wanted, nodeId);
    const reason = `${wanted} is the name of node ${holder.id}, so this one is ${hostname}`;
    return { hostname, refused: [HOSTNAME_FIELD + reason] };
  }
  for (const other of others)
    tx.put("node", { ...other, description: { ...other.description!, hostname: aliasOf(tx, wanted, other.id) } });
  return { hostname: wanted, refused: [] };
};

/** Gives the hostname of a removed node to the oldest node that was refused it. */
export const releaseHostname = (tx: Tx, { description }: Node): void => {
  const hostname = description?.hostname ?? "";
  if (hostname === "" || tx.nodesByHostname(hostname).length > 0) return;
  const wasRefused = (node: Node): boolean =>
    hasAliasOf(node, hostname) && node.refused.some((text) => text.startsWith(HOSTNAME_FIELD));
  const [successor] = [...tx.all("node")].filter(wasRefused).sort((a, b) => (isOlder(a, b) ? -1 : 1));
  if (successor === undefined) return;
  const refused = successor.refused.filter((text) => !text.startsWith(HOSTNAME_FIELD));
  tx.put("node", { ...successor, description: { ...successor.description!, hostname }, refused });
};

/**
 * The reported addresses that a node may have. They count as `nodes` in policies, so it gains none that another node advertises,
 * or that lies in an overlay. Hosts do have addresses in the subnets of other drivers. A node keeps what it has, because ports
 * may be bound to it, and another node could otherwise take it away.
 */
export const claimHostAddresses = (
  tx: ReadTx,
  node: Node,
  addr: string,
  reported: string[],
): { readonly addresses: string[]; readonly refused: readonly string[] } => {
  const known = new Set(node.description?.addresses);
  const added = reported.filter((prefix) => !known.has(prefix));
  if (added.length === 0 || isBehindNat(node)) return { addresses: reported, refused: [] };
  const overlays = [...tx.all("network")].filter(({ spec }) => driverProperties(spec?.driver).spansNodes);
  const blocks = overlays.flatMap(({ subnets }) => subnets.map(({ subnet }) => blockOf(subnet)));
  const reasons = new Map<string, string>();
  for (const prefix of added) {
    const { address } = splitPrefix(prefix);
    const { family, first, last } = blockOf(prefix);
    // Policies ignore ranges.
    if (address === addr || first !== last) continue;
    const holder = tx.nodesByAddress(address).find(({ id, status }) => id !== node.id && !status?.left);
    const subnet = blocks.find((block) => block.family === family && block.first <= first && first <= block.last);
    if (holder !== undefined) reasons.set(prefix, `${address} is the address of node ${holder.id}`);
    else if (subnet !== undefined)
      reasons.set(prefix, `${address} is in the subnet ${formatBlock(subnet)} of an overlay`);
  }
  return {
    addresses: reported.filter((prefix) => !reasons.has(prefix)),
    refused: reasons.size === 0 ? [] : [`addresses: ${firstOf([...reasons.values()], "more").join(", ")}`],
  };
};
