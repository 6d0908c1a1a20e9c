// Answers of published ports on hosts that route by source address (`ip rule from ADDRESS lookup TABLE`).
//
// The kernel routes an answer while it has the backend's address, and translates it afterwards. The host's rules would not
// match, and the answer would leave by the wrong link. So its source is set before routing to the address that the client
// has asked. It then takes the same route as an answer of a program on the host, and we need no copy of the rules.

import type { Family } from "#net/model/cidr.ts";
import type { ForeignRules } from "#net/model/host-state.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { anyOf, type Chain, quoted } from "#net/plan/nat/ruleset.ts";
import { BEFORE_ROUTING, byFamily, LOOSE_RP_FILTER } from "#net/plan/routing/common.ts";
import type { TargetNamespace } from "#net/plan/target.ts";

/** Adds the sysctls for such answers and returns their chains. Hosts without rules by source address need neither. */
export const wantAnswersBySource = (
  host: TargetNamespace,
  gatewayLinks: readonly GatewayLink[],
  foreign: Readonly<Record<Family, ForeignRules>>,
): Chain[] => {
  const open = gatewayLinks.filter(({ internal }) => !internal);
  const prefixes = open.flatMap((link) => link.prefixes.map(({ prefix }) => prefix));
  const families = byFamily(prefixes).filter(({ family }) => foreign[family].selectSource);
  if (families.length === 0) return [];
  // The kernel would drop packets that come in with one of its own addresses. Containers can't forge them (senders.ts).
  for (const { link } of foreign[4].selectSource ? open : []) {
    host.sysctls.set(`net/ipv4/conf/${link}/accept_local`, "1");
    host.sysctls.set(`net/ipv4/conf/${link}/rp_filter`, LOOSE_RP_FILTER);
  }
  const links = anyOf(quoted(open.map(({ link }) => link)));
  const isAnswer = "ct direction reply ct status dnat";
  const isAboutAnswer = "ct state related ct direction original ct status dnat fib daddr type local";
  // Answers to containers are left alone: the tables of the host's rules usually have no routes to them.
  const restore = families.map(
    ({ ip, set }) => `${ip} daddr != ${set} fib daddr type != local ${ip} saddr set ct original ${ip} daddr`,
  );
  return [
    { name: "answers_source", rules: restore },
    { name: "answers_prerouting", hook: BEFORE_ROUTING, rules: [`iifname ${links} ${isAnswer} jump answers_source`] },
    // The host's own ICMP errors, such as "fragmentation needed".
    {
      name: "answers_output",
      hook: "route hook output priority -150",
      rules: [
        `ct state related ${isAnswer} jump answers_source`,
        // An error about an answer goes from and to the host's address, until it is translated for the backend. With that
        // source, the host's rules would send it out.
        ...families.map(({ ip }) => `${isAboutAnswer} ${ip} saddr set ct original ${ip} saddr`),
      ],
    },
  ];
};
