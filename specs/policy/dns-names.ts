// Which names outside of the cluster a container may look up. DNS is a way out too.
import { type Policy, PolicyMode } from "#proto/gen/policy.ts";
import { isDnsPeer, matchesDnsName } from "./peer.ts";
import type { Verdict } from "./verdict.ts";

/** The peers in `allow_to` that match a DNS name, as they are written. */
export const patternsFor = (policy: Policy | undefined, name: string): string[] => {
  const peers = (policy?.allowTo?.rules ?? []).map(({ peer }) => peer);
  return [...new Set(peers.filter((peer) => matchesDnsName(peer, name) && isDnsPeer(peer)))];
};

/** A denied name is not forwarded, and gets NXDOMAIN. */
export const lookupOutcome = (policy: Policy | undefined, name: string): Verdict["outcome"] => {
  if (policy?.allowTo === undefined) return "allowed";
  if (policy.allowTo.rules.some(({ peer }) => peer === "outside")) return "allowed";
  if (patternsFor(policy, name).length > 0) return "allowed";
  return policy.mode === PolicyMode.POLICY_AUDIT ? "audited" : "denied";
};
