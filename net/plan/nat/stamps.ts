// The rules that drop frames which have skipped the filters of their port (net/model/stamp.ts).

import { STAMP_MARK, STAMPED_GROUP } from "#net/model/stamp.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import type { TargetNamespace } from "#net/plan/target.ts";

const FROM_PORT = `iifgroup ${STAMPED_GROUP}`;

const hasStamps = ({ links }: TargetNamespace): boolean => links.values().some(({ isStamped }) => isStamped);

/** For the chain that checks senders: one of their own would slow down every frame of the bridge. */
export const stampRules = (ns: TargetNamespace): string[] =>
  hasStamps(ns) ? [`meta mark != ${STAMP_MARK} ${FROM_PORT} drop`, `${FROM_PORT} meta mark set 0`] : [];

/**
 * Frames for the MAC of LLDP pass no hook of the bridge. Only such frames reach IP from the port instead of the bridge.
 * They are multicasts, which Linux does not forward. So "input", which bridged frames don't pass, is enough where all rules are ours.
 */
export const stampChains = (ns: TargetNamespace, hook: "prerouting" | "input"): Chain[] =>
  hasStamps(ns) ? [{ name: "stamps", hook: `filter hook ${hook} priority -310`, rules: [`${FROM_PORT} drop`] }] : [];
