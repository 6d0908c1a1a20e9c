// Base chains of the host that several features add rules to. Each further base chain would slow down every packet.
// The features come in no particular order, so their rules must not accept a packet.

import { AFTER_FIREWALLS, type Chain } from "#net/plan/nat/ruleset.ts";

/** After defragmentation (-400), and before iptables' table raw (-300). */
export const earlyPrerouting = (rules: readonly string[]): Chain => ({
  name: "early_prerouting",
  hook: "filter hook prerouting priority -390",
  rules,
});

/** After conntrack (-200), and before the translation (-100). */
export const earlyOutput = (rules: readonly string[]): Chain => ({
  name: "early_output",
  hook: "filter hook output priority -101",
  rules,
});

export const lateInput = (rules: readonly string[]): Chain => ({ name: "input", hook: AFTER_FIREWALLS, rules });

/** Makes one chain of those with the same name. */
export const joinChains = (chains: readonly Chain[]): Chain[] =>
  [...Map.groupBy(chains, ({ name }) => name).values()].map((same) => ({
    ...same[0]!,
    rules: same.flatMap(({ rules }) => rules),
    sets: same.flatMap(({ sets = [] }) => sets),
  }));
