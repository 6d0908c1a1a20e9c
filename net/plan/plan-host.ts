// The planner: computes the operations that turn the observed state of a host into the desired one. It is pure. After a
// plan has been executed, planning again gives no operations. If execution stops half-way, a new plan contains what is
// left.

import type { Driver } from "#net/model/drivers.ts";
import type { HostNetwork, HostNetworks, LocalContainer, RemoteEndpoint, Shortcut } from "#net/model/host-networks.ts";
import { FORWARDING, type HostState, type NamespaceState } from "#net/model/host-state.ts";
import { TUNNEL_LINK } from "#net/model/ifname.ts";
import { planContainer } from "#net/plan/container.ts";
import { diff } from "#net/plan/diff.ts";
import { planBridge } from "#net/plan/drivers/bridge.ts";
import type { LocalAttachment, NetworkOnHost, PlanNetwork } from "#net/plan/drivers/driver.ts";
import { planHostNetwork } from "#net/plan/drivers/host.ts";
import { planMacvlan } from "#net/plan/drivers/macvlan.ts";
import { planNone } from "#net/plan/drivers/none.ts";
import { planOverlay } from "#net/plan/drivers/overlay.ts";
import { forwardingGuard, keepRouters, settleForwarding } from "#net/plan/forwarding.ts";
import { noPlacement, type Placement } from "#net/plan/nat/backend-sets.ts";
import { forContainer } from "#net/plan/nat/balanced-sets.ts";
import { privateClientChains } from "#net/plan/nat/database-ports.ts";
import { encryptedPortChains } from "#net/plan/nat/encrypted-ports.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { hostRuleset } from "#net/plan/nat/masquerade.ts";
import { lanMetadataChains, metadataChains } from "#net/plan/nat/metadata.ts";
import { withArrivals } from "#net/plan/nat/publish.ts";
import { wantRestrictedPorts } from "#net/plan/nat/restricted-ports.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import { wantShortcutRouting } from "#net/plan/nat/shortcuts.ts";
import { tunnelMtuChains } from "#net/plan/nat/tunnel-mtu.ts";
import { vipRuleset } from "#net/plan/nat/vip.ts";
import type { NetOp } from "#net/plan/op.ts";
import { inOrder } from "#net/plan/order.ts";
import { wantEncryption } from "#net/plan/overlay/encryption.ts";
import { underlayMtu } from "#net/plan/overlay/mtu.ts";
import { transitsOf } from "#net/plan/overlay/transit.ts";
import { tunnelChains, wantTunnel } from "#net/plan/overlay/tunnel.ts";
import { vxlanSenderChains } from "#net/plan/overlay/vxlan-senders.ts";
import { wantPublishedRouting } from "#net/plan/routing/published.ts";
import { type Ruleset, type Target, targetNamespace } from "#net/plan/target.ts";
import { wantVpn } from "#net/plan/vpn.ts";
import { limitToIpv4 } from "#net/plan/without-ipv6.ts";

const DRIVERS: { readonly [K in Driver]: PlanNetwork } = {
  none: planNone,
  host: planHostNetwork,
  bridge: planBridge,
  overlay: planOverlay,
  macvlan: planMacvlan,
  ipvlan: planMacvlan,
};

/**
 * A bridge has at most 1,023 ports (linux/net/bridge/br_private.h, BR_PORT_BITS). Some are reserved for links other
 * than those of containers.
 */
export const LIMITS = { portsPerBridge: 1_000 } as const;
export type Limits = { readonly [K in keyof typeof LIMITS]: number };

/** The operations that turn the observed state into the target, in the order of execution. */
export const planTarget = (target: Target, observed: HostState): readonly NetOp[] => inOrder(diff(target, observed));

/** The objects that should exist in each namespace. Throws as `transitsOf` does. */
export const targetOf = (desired: HostNetworks, observed: HostState, limits: Limits = LIMITS): Target => {
  const target: Target = new Map();
  const host = targetNamespace(target, "");
  const attachments = attachmentsByNetwork(desired);
  const remotes = Map.groupBy(desired.remotes, (remote: RemoteEndpoint) => remote.networkId);
  const publishedAddresses = new Set(
    desired.published.flatMap(({ backends }) => backends.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])),
  );
  const espInUdp = desired.encrypted?.some(({ inUdp }) => inUdp) ?? false;
  const transits = transitsOf(desired, observed);
  const gatewayLinks: GatewayLink[] = [];
  const withGateway: NetworkOnHost[] = [];
  for (const network of desired.networks) {
    const on = {
      network,
      node: desired.node,
      underlayMtuBytes: (peers: readonly { readonly vtep: string }[]) => underlayMtu(desired.node, peers, observed),
      espInUdp,
      bridgeNetfilter: observed.bridgeNetfilter,
      mtuOfLink: (name: string) => observed.namespaces.get("")?.links.get(name)?.mtuBytes,
      masterOf: (ns: string, link: string) => observed.namespaces.get(ns)?.links.get(link)?.master ?? "",
      portsPerBridge: limits.portsPerBridge,
      transit: transits.get(network.vni),
      isPublished: (address: string) => publishedAddresses.has(address),
      attachments: attachments.get(network.id) ?? [],
      remotes: remotes.get(network.id) ?? [],
      restricted: desired.restricted,
      metadata: desired.metadata,
    };
    const gatewayLink = DRIVERS[network.driver](on, target);
    if (gatewayLink === undefined) continue;
    gatewayLinks.push(gatewayLink);
    withGateway.push(on);
  }
  wantEncryption(host, desired);
  wantTunnel(host, desired.node, observed);
  planContainers(desired, observed, target);
  wantVpn(target, desired);
  if (observed.ipv6 !== "enabled") host.sysctls.delete(FORWARDING[6]);
  const links = gatewayLinks.map(({ link }) => link);
  const routing = wantPublishedRouting(host, desired, gatewayLinks, transits, observed);
  const forwarding = desired.node.tunnel ? [...links, TUNNEL_LINK] : links;
  const guard = forwardingGuard(settleForwarding(host, observed), forwarding, observed.namespaces.get("")!);
  const restricted = wantRestrictedPorts(host, desired, withGateway, gatewayLinks, observed.namespaces.get("")!);
  const bridgeLinks = gatewayLinks.filter(({ isTransit }) => !isTransit).map(({ link }) => link);
  const onBridges = withGateway.flatMap((on) => (on.transit === undefined ? on.attachments : []));
  host.ruleset = hostRuleset(
    [
      ...encryptedPortChains(desired),
      ...vxlanSenderChains(desired),
      ...tunnelChains(desired.node, links),
      ...routing,
      ...restricted,
      ...metadataChains(desired.metadata, bridgeLinks, onBridges),
      ...privateClientChains(desired, links),
      ...(links.length > 0 ? tunnelMtuChains(desired, observed) : []),
    ],
    guard,
    gatewayLinks,
    withArrivals(desired.published, observed.namespaces.get("")!),
    desired.node,
    host,
    placementIn(observed.namespaces.get("")),
    restricted.length > 0,
  );
  keepRouters(host, observed.namespaces.get("")!);
  // New links get the host's default, which can be off while forwarding is on.
  if (host.sysctls.get(FORWARDING[4]) === "1")
    for (const { link } of gatewayLinks) host.sysctls.set(`net/ipv4/conf/${link}/forwarding`, "1");
  if (desired.published.length > 0)
    for (const { link } of gatewayLinks) host.sysctls.set(`net/ipv4/conf/${link}/route_localnet`, "1");
  limitToIpv4(target, observed.ipv6);
  return target;
};

const planContainers = (desired: HostNetworks, observed: HostState, target: Target): void => {
  const networks = new Map(desired.networks.map((network) => [network.id, network]));
  const shortcutsOf = new Map(desired.shortcuts?.flatMap(({ taskIds, ports }) => taskIds.map((id) => [id, ports])));
  const inNamespaces = desired.containers.filter(({ netns }) => netns !== "");
  for (const [shortcuts = [], containers] of Map.groupBy(inNamespaces, ({ taskId }) => shortcutsOf.get(taskId))) {
    const rulesetFor = rulesetsByNetworks(containers, shortcuts, observed);
    for (const container of containers) {
      const ownRuleset: typeof rulesetFor = (on, guard) =>
        forContainer(
          rulesetFor(on, [...guard, ...lanMetadataChains(desired.metadata, container.taskId, on)]),
          container.attachments,
        );
      planContainer(container, networks, ownRuleset, target);
      wantShortcutRouting(targetNamespace(target, container.netns), shortcuts);
    }
  }
};

const attachmentsByNetwork = (desired: HostNetworks): ReadonlyMap<string, readonly LocalAttachment[]> => {
  const all = desired.containers.flatMap((container) =>
    container.attachments.map((attachment) => ({ container, attachment })),
  );
  return Map.groupBy(all, ({ attachment }) => attachment.networkId);
};

/**
 * Returns the ruleset for a list of networks and further chains. Containers with the same ones share one ruleset. Its
 * backends have the indexes that they have in one of the existing containers, so new containers get these indexes too,
 * and later changes are the same for all.
 */
const rulesetsByNetworks = (
  containers: readonly LocalContainer[],
  shortcuts: readonly Shortcut[],
  { namespaces }: HostState,
): ((on: readonly HostNetwork[], guard: readonly Chain[]) => Ruleset | undefined) => {
  const existing = new Map<string, NamespaceState>();
  for (const { netns, attachments } of containers) {
    const state = namespaces.get(netns);
    const key = attachments.map(({ networkId }) => networkId).join(" ");
    if (state !== undefined && state.nftBackends.size > 0 && !existing.has(key)) existing.set(key, state);
  }
  const known = new Map<string, Ruleset | undefined>();
  return (on, guard) => {
    const ids = on.map((network) => network.id).join(" ");
    const key = [ids, ...guard.flatMap(({ rules }) => rules)].join("\n");
    if (!known.has(key)) {
      const services = on.flatMap((network) => network.services);
      known.set(key, vipRuleset(services, placementIn(existing.get(ids)), guard, shortcuts));
    }
    return known.get(key);
  };
};

const placementIn =
  (state: NamespaceState | undefined): Placement =>
  (name) =>
    state?.nftBackends.get(name) ?? noPlacement(name);
