import type { HostNetworks } from "#net/model/host-networks.ts";
import { type HostState, NO_FOREIGN_RULES } from "#net/model/host-state.ts";
import { HOP_RANGES, WORKLOAD_RANGES } from "#net/model/workload-address.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import type { Transit } from "#net/plan/overlay/transit.ts";
import { wantAnswersBySource } from "#net/plan/routing/answers.ts";
import { wantGatewayRoutes } from "#net/plan/routing/gateway-links.ts";
import { ingressChains, wantIngressRoutes } from "#net/plan/routing/ingress.ts";
import { wantReversePath } from "#net/plan/routing/reverse-path.ts";
import type { TargetNamespace } from "#net/plan/target.ts";

/** Adds what routes the connections of containers and published ports in the host's namespace. Returns the chains for its ruleset. */
export const wantPublishedRouting = (
  host: TargetNamespace,
  { networks, published, restricted }: HostNetworks,
  gatewayLinks: readonly GatewayLink[],
  transits: ReadonlyMap<number, Transit>,
  { foreignRules = NO_FOREIGN_RULES }: HostState,
): Chain[] => {
  const ingress = networks.find(({ mesh, vni }) => mesh !== undefined && transits.has(vni));
  const clients = restricted === undefined ? [] : [WORKLOAD_RANGES, HOP_RANGES].flatMap(Object.values);
  const toGateways = wantGatewayRoutes(host, gatewayLinks, published, foreignRules, clients);
  if (ingress === undefined && published.length === 0) return toGateways;
  const answers = wantAnswersBySource(host, gatewayLinks, foreignRules);
  if (ingress === undefined) return [...answers, ...toGateways];
  wantIngressRoutes(host, ingress, transits.get(ingress.vni)!, foreignRules);
  const { chains, restore } = wantReversePath(host, ingress, foreignRules);
  return [...ingressChains(ingress, published, restore), ...chains, ...answers, ...toGateways];
};
