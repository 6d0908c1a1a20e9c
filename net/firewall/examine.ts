// Tests the other firewalls of a host with packets. A packet has to pass the chains of every table, so no rule of ours can accept
// what another table drops.

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { type Link, namesByIndex } from "#net/codec/link.ts";
import { type FirewallFinding, judge } from "#net/firewall/judge.ts";
import { LEGACY_FAMILIES, legacyTables } from "#net/firewall/legacy-tables.ts";
import { chooseProbes, type HostRoutes, subnetOf } from "#net/firewall/probes.ts";
import { isCustomLink, type RemedyContext } from "#net/firewall/remedies.ts";
import { sendProbes } from "#net/firewall/send.ts";
import { NftSession } from "#net/kernel/nft.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { unlessErrno } from "#net/kernel/unless-errno.ts";
import { isLinkLocal6 } from "#net/model/cidr.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";

export type { FirewallFinding } from "#net/firewall/judge.ts";

const NFT_JSON = 1 << 4;
/** This file and the bundle in dist/node are equally deep in the project. */
const SCRIPT = resolve(import.meta.dirname, "../../bin/tswarm-firewall");

type ListedChain = { readonly family: string; readonly table: string; readonly name: string; readonly type?: string };

const foreignChains = (nft: NftSession): ListedChain[] => {
  const { nftables } = JSON.parse(nft.run("list chains", NFT_JSON)) as { nftables: { chain?: ListedChain }[] };
  return nftables.flatMap(({ chain }) => (chain === undefined || /^tswarm(-|$)/.test(chain.table) ? [] : [chain]));
};

const readRoutes = (rtnl: Rtnl, links: readonly Link[]): HostRoutes => {
  const names = namesByIndex(links);
  return {
    addresses: rtnl
      .addrDump()
      .flatMap(({ linkIndex, cidr }) => (isLinkLocal6(cidr) ? [] : [{ link: names.get(linkIndex) ?? "", cidr }])),
    linkTo(address) {
      // The kernel has several errors for an address without a route.
      const { type, linkIndex = 0 } = unlessErrno(() => rtnl.routeGet(address)) ?? {};
      return type === "unicast" ? names.get(linkIndex) : undefined;
    },
  };
};

const examine = (netnsPath: string | null, desired: HostNetworks, withNotices: boolean): FirewallFinding[] => {
  using nft = NftSession.open(netnsPath);
  using rtnl = Rtnl.open(netnsPath);
  const chains = foreignChains(nft);
  const hasLegacy = LEGACY_FAMILIES.some((family) => legacyTables(netnsPath, family).length > 0);
  if (!hasLegacy && !chains.some(({ type }) => type === "filter")) return [];
  const links = rtnl.linkDump();
  const routes = readRoutes(rtnl, links);
  const probes = chooseProbes(desired, routes, withNotices);
  if (probes.length === 0) return [];
  const fates = sendProbes(netnsPath, nft, links, probes);
  const results = probes
    .map((probe, i) => ({ probe, fate: fates[i]! }))
    // Conntrack also drops packets without a trace, when its table is full.
    .filter(({ fate }) => hasLegacy || fate.is !== "dropped" || fate.rule !== undefined);
  const gatewayLinks = probes
    .filter(({ traffic }) => traffic === "outgoing" || traffic === "node")
    .map(({ link }) => link);
  const context: RemedyContext = {
    chains: chains.map(({ family, table, name }) => ({ family, table, chain: name })),
    script: existsSync("/usr/sbin/tswarm-firewall") ? "tswarm-firewall" : SCRIPT,
    dataPathPort: desired.node.dataPathPort,
    customLinks: [...new Set(gatewayLinks)].filter(isCustomLink),
    dropped: results.filter(({ fate }) => fate.is === "dropped").map(({ probe }) => probe),
    subnetOf: (address) => subnetOf(address, routes.addresses),
  };
  return judge(results, context).filter(({ isNotice }) => withNotices || !isNotice);
};

/**
 * Reports the firewalls that drop packets which this host should pass. A host without rules of others gets no probes. If the
 * probes can't be sent, the result is a notice with the reason.
 */
export const examineFirewalls = (
  netnsPath: string | null,
  desired: HostNetworks,
  withNotices: boolean,
): FirewallFinding[] => {
  try {
    return examine(netnsPath, desired, withNotices);
  } catch (error) {
    const found = `not tested: ${TswarmError.from(error).message}`;
    const action = `repeat the command, or compare the rules with docs/guides/firewalls.md`;
    return [
      {
        isNotice: true,
        traffic: undefined,
        object: "firewalls of this host",
        expected: "tested with packets",
        found,
        action,
      },
    ];
  }
};
