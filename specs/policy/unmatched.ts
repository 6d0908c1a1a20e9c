// Finds peers that match nothing, which are usually typing errors.
import type { Workload } from "#proto/gen/policy.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { closestName } from "#specs/stack/closest.ts";
import { peerOf } from "./peer.ts";
import { shortName } from "./rule-text.ts";
import { type Direction, isPeer } from "./verdict.ts";

/** Addresses and DNS names can't be checked. What is on the network `host` counts as `nodes`. */
export const isUnmatched = (owner: Workload, direction: Direction, text: string, all: readonly Workload[]): boolean => {
  const peer = peerOf(text);
  if (["nodes", "proxy", "outside", "prefix"].includes(peer.kind)) return false;
  if (peer.kind === "name" && direction === "allowTo" && text.includes(".")) return false;
  return !all.some(
    (workload) => !workload.networks.includes("host") && isPeer(owner, peer, { kind: "workload", workload }),
  );
};

const peersFor = ({ name, stack, networks, labels }: Workload): string[] => [
  name,
  `stack:${stack}`,
  ...networks.map((network) => `network:${network}`),
  ...Object.entries(labels).map(([key, value]) => `label:${key}=${value}`),
];

/** The peer that the user probably meant: one with a similar spelling, or of another kind or stack. */
export const similarPeer = ({ stack }: Workload, text: string, all: readonly Workload[]): string | undefined => {
  if (all.some(({ name, networks }) => name === text && networks.includes("host"))) return "nodes";
  const known = [...new Set(all.flatMap(peersFor))]
    .map((peer) => shortName(peer, stack))
    .concat("nodes", "outside", PROXY_PEER);
  const wanted = shortName(text, stack);
  const kind = /^\w+:/.exec(wanted)?.[0] ?? "";
  const candidates = known.filter(
    (peer) => peer.startsWith(kind) && peer !== wanted && peer.length < 2 * wanted.length,
  );
  const closest = closestName(
    wanted.slice(kind.length),
    candidates.map((peer) => peer.slice(kind.length)),
  );
  if (closest !== undefined) return kind + closest;
  return known.find((peer) => peer.endsWith(`:${text}`) || peer.endsWith(`_${text}`));
};
