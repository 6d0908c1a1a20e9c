import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import {
  acceptsRouters,
  FORWARDING,
  type HostState,
  IPV6_FORWARDING,
  type NamespaceState,
} from "#net/model/host-state.ts";
import { isNameForRules } from "#net/model/ifname.ts";
import { anyOf, quoted, quotedPatterns } from "#net/plan/nat/ruleset.ts";
import type { TargetNamespace } from "#net/plan/target.ts";

/** Enables forwarding between the links of a namespace, for the address families of these prefixes. */
export const wantForwarding = (ns: TargetNamespace, prefixes: readonly string[]): void => {
  for (const prefix of prefixes) ns.sysctls.set(FORWARDING[familyOf(splitPrefix(prefix).address)], "1");
};

/**
 * Keeps the host's IPv6 default route when forwarding is enabled. A host that starts to forward IPv6 drops the routes
 * that it learned from router advertisements, except on links with accept_ra 2
 * (linux/Documentation/networking/ip-sysctl.rst).
 */
export const keepRouters = (host: TargetNamespace, { sysctls }: NamespaceState): void => {
  if (host.sysctls.get(IPV6_FORWARDING) !== "1" || sysctls.get(IPV6_FORWARDING) !== "0") return;
  for (const [key, value] of sysctls) if (acceptsRouters(key) && value === "1") host.sysctls.set(key, "2");
};

/** Bridges and veths of other container and VM managers. These need forwarding too, and have their own rules for it. */
const OTHERS_BRIDGES = [
  "docker0",
  "docker_gwbridge",
  "br-*",
  "podman*",
  "cni*",
  "cali*",
  "nomad",
  "ve-*",
  "vz-*",
  "virbr*",
  "lxc*",
  "lxdbr*",
  "incusbr*",
] as const;

/** A set of nft with these links of ours, and the bridges of others. */
export const linksOfContainers = (gatewayLinks: readonly string[]): string =>
  anyOf([...quoted(gatewayLinks.filter((link) => !isOthersBridge(link))), ...quotedPatterns(OTHERS_BRIDGES)]);

const isOthersBridge = (link: string): boolean =>
  OTHERS_BRIDGES.some((name) => (name.endsWith("*") ? link.startsWith(name.slice(0, -1)) : link === name));

/**
 * The families in which the host forwards only because of tswarm. Disables forwarding in those that no network needs any
 * more, unless other containers may have come to rely on it.
 */
export const settleForwarding = (
  host: TargetNamespace,
  { namespaces, ownForwarding }: HostState,
): readonly (4 | 6)[] => {
  const { sysctls, links } = namespaces.get("")!;
  return ([4, 6] as const).filter((family) => {
    const key = FORWARDING[family];
    if (host.sysctls.has(key)) return ownForwarding.has(key) || sysctls.get(key) !== "1";
    if (ownForwarding.has(key) && !links.keys().some(isOthersBridge)) host.sysctls.set(key, "0");
    return false;
  });
};

/** Matches packets that are routed from one of the host's own bridges to another. nft can't compare two links of a packet. */
const betweenBridges = ({ links }: NamespaceState): string[] => {
  const bridges = [...links.values()].filter(({ kind, inGroup }) => kind === "bridge" && !inGroup);
  const names = bridges.map(({ name }) => name).filter((name) => isNameForRules(name) && !isOthersBridge(name));
  if (names.length < 2) return [];
  return quoted(names.sort()).map((name) => `iifname ${name} oifname != ${name}`);
};

/**
 * Rules that keep the host from becoming a router for its neighbours in these families. They pass what belongs to
 * containers, what the host's own rules have translated, and frames that stay on bridges: with br_netfilter they come by too.
 */
export const forwardingGuard = (
  families: readonly (4 | 6)[],
  gatewayLinks: readonly string[],
  host: NamespaceState,
): string[] => {
  if (families.length === 0) return [];
  const containers = linksOfContainers(gatewayLinks);
  const drops = families.map((family) => `meta nfproto ipv${family} drop`);
  return [
    // First, because a look-up among names with wildcards is slow.
    "ct status dnat return",
    `iifname ${containers} return`,
    `oifname ${containers} return`,
    ...betweenBridges(host).flatMap((match) => drops.map((drop) => `${match} ${drop}`)),
    'meta iifkind "bridge" meta oifkind "bridge" return',
    ...drops,
  ];
};
