// Adds VPN clients. They are standalone tasks, so the operations of containers change and remove them.

import { fieldError } from "#base/errors.ts";
import { withPort } from "#base/text/host-port.ts";
import { refuseTakenName, runContainer } from "#control-plane/operations/container/containers.ts";
import { fullPeer } from "#control-plane/operations/policy/peers.ts";
import { policyWarnings } from "#control-plane/operations/policy/warnings.ts";
import { existingCluster, resolveNetwork, resolveNode } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { blockOf, overlap } from "#net/ipam/prefix.ts";
import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import { digestHex } from "#net/model/digest.ts";
import { vpnPort } from "#net/model/encryption.ts";
import { isPrivate } from "#net/model/private-addresses.ts";
import { MOST_VPN_CLIENTS, VPN_SUBNET, vpnAddresses, vpnSearchDomain } from "#net/model/vpn.ts";
import { WIREGUARD_KEY } from "#net/model/wireguard.ts";
import { type AddVpnClientRequest, type AddVpnClientResponse, RunContainerRequest } from "#proto/gen/control.ts";
import type { PolicyRule } from "#proto/gen/policy.ts";
import { type Network, type Node, NodeAvailability, type Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName, stackOf } from "#proto/model/object-names.ts";
import { isAssigned } from "#proto/model/task.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import { isVpnClient, VPN_LABEL } from "#proto/model/vpn.ts";
import { publicAddressOf } from "#specs/network/tunnels.ts";

/** The spec of each task names an image. No node fetches this one. */
const NO_IMAGE = "tswarm.invalid/vpn-client";
const LONGEST_LIFE_MS = 36_500 * 86_400_000;
/** WireGuard takes it for a missing key. */
const ZERO_KEY = `${"A".repeat(43)}=`;

const checkRequest = (
  { name, publicKey, lifetimeMs, networks }: AddVpnClientRequest,
  clients: readonly Task[],
): void => {
  if (name === "") throw fieldError("invalid", "name", "it is empty", "Name the client, such as laptop");
  if (clients.some((client) => client.name === name)) {
    const remedy = `Remove it (tsctl vpn rm ${name}), or choose another name`;
    throw fieldError("name_conflict", "name", `VPN client ${name} already exists`, remedy);
  }
  if (!WIREGUARD_KEY.test(publicKey) || publicKey === ZERO_KEY)
    throw fieldError("invalid", "publicKey", "it is not a key of WireGuard", "Give the 44 characters from `wg pubkey`");
  const holder = clients.find(({ vpn }) => vpn!.publicKey === publicKey);
  if (holder !== undefined)
    throw fieldError("conflict", "publicKey", `VPN client ${holder.name} has this key`, "Give each client its own");
  if (lifetimeMs > LONGEST_LIFE_MS) throw fieldError("invalid", "lifetimeMs", "it is above 100 years", "Leave it out");
  if (networks.length === 0) throw fieldError("invalid", "networks", "there is none", "Name an overlay");
};

/** Why clients can't use a node, with the remedy. Empty if they can. */
const obstacleOf = (node: Node): string => {
  if (publicAddressOf(node) !== "")
    return node.description?.capabilities.wireguard ?? "its version has no VPN. Upgrade tswarm there";
  const reason = isBehindNat(node) ? "it is behind NAT" : "it has no public address";
  return `${reason}. If clients can dial it, say where: tsctl node update --public-addr ADDRESS ${nodeName(node)}`;
};

/** Lower is better. An available node with a public address comes first even if it lacks WireGuard, which is easy to install. */
const rankOf = (node: Node): string => {
  const address = publicAddressOf(node);
  const isAvailable = isReady(node) && (node.spec?.availability ?? 0) <= NodeAvailability.ACTIVE;
  const flaws = [address === "", !isAvailable, address !== "" && isPrivate(address), obstacleOf(node) !== ""];
  return `${flaws.map(Number).join("")} ${nodeName(node)}`;
};

const chooseNode = (tx: ReadTx, ref: string): Node => {
  const candidates = ref === "" ? [...tx.all("node")] : [resolveNode(tx, ref)];
  const node = candidates.reduce((best, other) => (rankOf(other) < rankOf(best) ? other : best));
  const obstacle = obstacleOf(node);
  if (obstacle === "") return node;
  throw fieldError(
    "conflict",
    "node",
    `${nodeName(node)} can't serve VPN clients: ${obstacle}`,
    "Or name another node",
  );
};

/** The subnets that the client sends into its tunnel. Throws if it can't have a route to one of the networks. */
const routedSubnets = (networks: readonly Network[], endpoint: string): string[] => {
  const taken = new Map([
    [VPN_SUBNET, "the addresses of VPN clients"],
    ["240.0.0.0/4", "which Windows can't use"],
    [hostPrefix(endpoint), "the address that the client dials"],
  ]);
  return networks.flatMap((network) => {
    const name = objectName(network);
    const subnets = network.subnets.map(({ subnet }) => subnet).filter((subnet) => familyOf(subnet) === 4);
    if (network.spec?.driver !== "overlay" || network.spec.ingress || subnets.length === 0)
      throw fieldError("invalid", "networks", `clients can't join ${name}`, "Name one of your overlays with IPv4");
    for (const subnet of subnets) {
      const other = taken.keys().find((prefix) => overlap(blockOf(prefix), blockOf(subnet)));
      if (other !== undefined) {
        const reason = `the subnet ${subnet} of ${name} overlaps ${other}, ${taken.get(other)}`;
        throw fieldError("conflict", "networks", reason, "Create the network with another subnet");
      }
      taken.set(subnet, `a subnet of ${name}`);
    }
    return subnets;
  });
};

/** The search begins at a digest of the key, so that a laptop rarely gets the same address from two clusters. */
const freeIndex = (clients: readonly Task[], publicKey: string): number => {
  const taken = new Set(clients.map(({ vpn }) => vpn!.index));
  if (taken.size >= MOST_VPN_CLIENTS)
    throw fieldError("exhausted", "name", `the cluster has ${taken.size} VPN clients`, "Remove one: tsctl vpn rm NAME");
  let index = Number.parseInt(digestHex(publicKey).slice(0, 8), 16) % MOST_VPN_CLIENTS;
  while (taken.has(index)) index = (index + 1) % MOST_VPN_CLIENTS;
  return index;
};

/** A client is in no stack, but its rules may use the short names of its networks' stacks. */
const withFullPeer = (tx: ReadTx, rule: PolicyRule, networks: readonly Network[]): PolicyRule => {
  const meanings = new Set(networks.map((network) => fullPeer(tx, stackOf(network), rule.peer)));
  meanings.delete(rule.peer);
  const [peer = rule.peer, other] = meanings;
  if (other === undefined) return { ...rule, peer };
  throw fieldError("invalid", "allowTo", `${rule.peer} can mean ${peer} or ${other}`, "Write the full name");
};

/** The warnings for a node that is removed. */
export const strandedClients = (tx: ReadTx, node: Node): string[] =>
  tx
    .tasksOfNode(node.id)
    .filter(isVpnClient)
    .map(
      ({ name }) =>
        `VPN client ${name} dials ${nodeName(node)}, so it needs a new file: run tsctl vpn rm ${name}, and add it again`,
    );

/** Must be written alone, because keys and indexes are no unique keys of the state. */
export const addVpnClient = (tx: Tx, ctx: WriteContext, input: AddVpnClientRequest): AddVpnClientResponse => {
  const { name, publicKey, lifetimeMs } = input;
  const clients = tx.tasksOfService("").filter(isVpnClient);
  checkRequest(input, clients);
  refuseTakenName(tx, name, "");
  const node = chooseNode(tx, input.node);
  const address = publicAddressOf(node);
  const networks = [...new Set(input.networks.map((ref) => resolveNetwork(tx, ref, "networks")))];
  const subnets = routedSubnets(networks, address);
  const spec = {
    container: { image: NO_IMAGE, labels: { [VPN_LABEL]: "true" } },
    networks: networks.map(({ id }) => ({ target: id })),
    policy: { allowTo: { rules: input.allowTo.map((rule) => withFullPeer(tx, rule, networks)) } },
  };
  const vpn = { publicKey, index: freeIndex(clients, publicKey), expiresAt: lifetimeMs && ctx.now + lifetimeMs };
  const request = RunContainerRequest.fromPartial({ name, node: node.id, spec });
  const identity = { id: ctx.newId(), slot: 0, stack: "", vpn };
  const task = runContainer(tx, ctx, { ...request, identity }, new Map([[NO_IMAGE, ""]]));
  if (!isAssigned(task)) {
    const reason = `${nodeName(node)} can't serve ${name}: ${task.status?.error || "it accepts no task now"}`;
    throw fieldError("conflict", "node", reason, "Resolve that, or name another node");
  }
  const warnings = policyWarnings(tx, [], [task]);
  if (isPrivate(address))
    warnings.push(
      `${address} is a private address. For clients elsewhere, first run: tsctl node update --public-addr ADDRESS ${nodeName(node)}`,
    );
  const endpoint = withPort(address, vpnPort(existingCluster(tx).spec?.dataPathPort || 4789));
  const domains = networks.map(objectName).map(vpnSearchDomain);
  const { client, resolver } = vpnAddresses(vpn.index);
  return { task, endpoint, address: client, resolver, subnets, domains, warnings };
};
