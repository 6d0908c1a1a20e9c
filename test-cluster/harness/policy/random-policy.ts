// Random values of `x-policy`.
import type { Random } from "#base/random.ts";
import type { Policy, Rule } from "#test-cluster/harness/policy/oracle.ts";

/** The ports on which servers listen. */
export const PORTS = [80, 81, 5432] as const;

/** Ranges begin and end at these ports, and just beside them. */
const RANGES = ["80", "81", "5432", "1-80", "80-81", "81-5431", "82-5432", "5433-65535", "1-65535"];
const WRITTEN_PORTS = [80, 5432, "icmp", "icmp", ...RANGES.flatMap((range) => [range, `${range}/tcp`, `${range}/udp`])];

export const randomPolicy = (random: Random, peers: readonly string[]): Policy => {
  const some = <T>(items: readonly T[], count: number): T[] => [
    ...new Set(Array.from({ length: count }, () => items[random.int(items.length)]!)),
  ];
  // Among all peers, prefixes that contain each other would rarely meet.
  const prefixes = peers.filter((peer) => peer.includes("/"));
  const rules = (key: "from" | "to"): Rule[] =>
    [...new Set([...some(peers, random.int(8)), ...some(prefixes, random.int(4))])].map((peer) => ({
      [key]: peer,
      ...(random.int(3) > 0 && { ports: some(WRITTEN_PORTS, 1 + random.int(3)) }),
    }));
  const policy = {
    ...(random.int(3) > 0 && { allow_from: rules("from") }),
    ...(random.int(2) > 0 && { allow_to: rules("to") }),
  };
  return Object.keys(policy).length > 0 && random.int(6) === 0 ? { ...policy, mode: "audit" } : policy;
};
