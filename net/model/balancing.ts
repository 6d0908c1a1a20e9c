// How a virtual IP or a published port chooses a backend, if not at random among all.
//
// Nodes of different versions must choose alike, so the hash functions and the number of buckets must never change.

import { digestNumber, mix } from "#net/model/digest.ts";

export type Affinity = {
  readonly mode: "client-ip";
  readonly serviceId: string;
  /** The network of the backends. A container is identified by its address there. */
  readonly networkId: string;
  /** The `affinityKey` of each backend, by its addresses. */
  readonly keys: Readonly<Record<string, string>>;
};

/** The backends with these addresses get a percentage of the new connections together. */
export type CanaryShare = { readonly percent: number; readonly addresses: readonly string[] };

/** `local`: the addresses of the backends on this node. */
type Method =
  Affinity | { readonly mode: "local-first"; readonly local: readonly string[] } | { readonly mode: "random" };

/** With a canary, the method applies within each of the two versions. */
export type Balancing = Method & { readonly canary?: CanaryShare };

/** The limit of HAProxy. */
const MAX_WEIGHT = 256;
const TOLERANCE = 0.02;

/** The smallest weights that give so many backends of a canary their percentage, beside those of the former version. */
export const canaryWeights = (
  percent: number,
  canaries: number,
  formers: number,
): Record<"canary" | "former", number> => {
  if (percent === 0 || canaries === 0 || formers === 0) return { canary: Math.min(percent, 1), former: 1 };
  const ratio = (percent * formers) / ((100 - percent) * canaries);
  const factor = Math.min(Math.max(ratio, 1 / ratio), MAX_WEIGHT);
  let light = 1;
  while (Math.abs(Math.round(light * factor) / (light * factor) - 1) > TOLERANCE) light++;
  const heavy = Math.round(light * factor);
  return ratio > 1 ? { canary: heavy, former: light } : { canary: light, former: heavy };
};

type Choose<T> = (client: string) => T | undefined;

/** Gives a canary its percentage of the clients. The others keep their backends. */
export const withCanary = <T>(former: Choose<T>, canary: Choose<T>, percent = 0): Choose<T> => {
  if (percent === 0) return former;
  return (client) => {
    const isChosen = mix(digestNumber(`canary ${client}`)) % 100 < percent;
    return isChosen ? (canary(client) ?? former(client)) : (former(client) ?? canary(client));
  };
};

/** Clients belong to a replica, so a task inherits those of the task that it replaces. Global services have no slots. */
export const affinityKey = (slot: number, taskName: string): string => (slot > 0 ? String(slot) : taskName);

/** The kernel hashes the clients of a published port into so many buckets. */
export const BUCKETS = 1_024;

/**
 * Returns a function that chooses a candidate for a client, by rendezvous hashing: each pair has a score, and the highest
 * wins. So a client moves only if its candidate leaves, or to one that is new. Of candidates with one key, the first wins.
 */
export const rendezvous = <T>(
  candidates: readonly T[],
  keyOf: (candidate: T) => string,
): ((client: string) => T | undefined) => {
  const seeds = Int32Array.from(candidates, (candidate) => digestNumber(keyOf(candidate)));
  return (client) => {
    const clientSeed = digestNumber(`client ${client}`);
    let winner = 0;
    let highest = -1;
    for (let i = 0; i < seeds.length; i++) {
      const score = mix(seeds[i]! ^ clientSeed);
      if (score <= highest) continue;
      winner = i;
      highest = score;
    }
    return candidates[winner];
  };
};

type Attached = { readonly networkId: string; readonly ipv4: string; readonly ipv6: string };

/** Identifies a container as a client on a network, for both families. */
export const clientKey = (attachments: readonly Attached[], networkId: string): string => {
  const attachment = attachments.find((each) => each.networkId === networkId);
  return attachment?.ipv4 || attachment?.ipv6 || "";
};
