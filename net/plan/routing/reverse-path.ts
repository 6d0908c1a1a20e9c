// Answers from the ingress network on hosts whose firewall checks the reverse path, such as with `-m rpfilter` or `fib saddr . iif`.
//
// Such a filter looks up the route to a packet's source, which is not in the main table (ingress.ts). It may ignore marks, but it
// always regards the DSCP. So packets from the ingress network have a DSCP of ours while they pass the prerouting chains of others,
// and a routing rule selects our table by it. Meanwhile their own DSCP is kept in the packet's priority, which a veth has cleared.
//
// Packets of others with the same addresses come in by other links, and are looked up in the host's tables as before.

import { type Family, familyOf } from "#net/model/cidr.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import { type ForeignRules, INGRESS_ROUTES } from "#net/model/host-state.ts";
import { egressName } from "#net/model/ifname.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import { earlyPrerouting } from "#net/plan/nat/shared-chains.ts";
import { byFamily, ownRulePriority } from "#net/plan/routing/common.ts";
import { type TargetNamespace, wantRule } from "#net/plan/target.ts";

/** One for local use (RFC 2474, section 6). Rules for IPv4 can only compare the three lowest bits. */
const OWN_DSCP = 7;
const NONZERO_DSCPS = Array.from({ length: 63 }, (_, index) => index + 1);

/** The major number is "ts" in ASCII. */
const priorityFor = (dscp: number): string => `7473:${dscp.toString(16)}`;

/** `restore`: the rules that give packets from the ingress network their own DSCP again. */
type ReversePath = { readonly chains: readonly Chain[]; readonly restore: readonly string[] };

/** Adds the routing rules for reverse path filters, and returns the chains that replace the DSCP. */
export const wantReversePath = (
  host: TargetNamespace,
  { vni, subnets }: HostNetwork,
  foreign: Readonly<Record<Family, ForeignRules>>,
): ReversePath => {
  const { table } = INGRESS_ROUTES;
  for (const { subnet } of subnets) {
    const family = familyOf(subnet);
    const priority = ownRulePriority(foreign[family]);
    // Filters look up a route as if the host were sending. So packets that arrive with this DSCP don't match.
    wantRule(host, { family, priority, from: "", mark: 0, table, inputName: "lo", tos: OWN_DSCP << 2 });
  }
  const families = byFamily(subnets.map(({ subnet }) => subnet));
  const fromIngress = families.map(({ ip, set }) => ({ ip, match: `${ip} saddr ${set}` }));
  const chains = [
    // nft 1.1.3 looks up the DSCP of IPv6 in a map with the wrong byte order.
    ...families.map(({ ip }) => ({
      name: `dscp_save_${ip}`,
      rules: NONZERO_DSCPS.map((dscp) => `${ip} dscp ${dscp} meta priority set ${priorityFor(dscp)} return`),
    })),
    {
      name: "dscp_replace",
      rules: fromIngress.flatMap(({ ip, match }) => [
        `${ip} dscp != 0 ${match} jump dscp_save_${ip}`,
        `${match} ${ip} dscp set ${OWN_DSCP} return`,
      ]),
    },
    earlyPrerouting([`iifname "${egressName(vni)}" jump dscp_replace`]),
    // nft 1.0.6 can set the DSCP only to a constant.
    ...families.map(({ ip }) => ({
      name: `dscp_${ip}`,
      rules: [
        ...NONZERO_DSCPS.map((dscp) => `meta priority ${priorityFor(dscp)} ${ip} dscp set ${dscp}`),
        "meta priority set none",
      ],
    })),
  ];
  // A DSCP that others have set in the meantime stays.
  const restore = fromIngress.map(
    ({ ip, match }) => `${match} ${ip} dscp ${OWN_DSCP} ${ip} dscp set 0 meta priority != none jump dscp_${ip}`,
  );
  return { chains, restore };
};
