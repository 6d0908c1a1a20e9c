// Fills backend sets according to the load balancing of their service (docs/design/networking.md).

import {
  type Affinity,
  type Balancing,
  BUCKETS,
  type CanaryShare,
  canaryWeights,
  clientKey,
  rendezvous,
  withCanary,
} from "#net/model/balancing.ts";
import { digestHex } from "#net/model/digest.ts";
import type { Attachment } from "#net/model/host-networks.ts";
import { assignIndexes, BUCKET_MAP_PREFIX, type Placement } from "#net/plan/nat/backend-sets.ts";
import type { BackendSet, BackendSetSpec, Ruleset } from "#net/plan/target.ts";

type Versions = Readonly<Record<"canary" | "former", readonly string[]>>;

const versionsOf = (backends: readonly string[], share: CanaryShare | undefined): Versions => {
  const ofCanary = new Set(share?.addresses);
  const { canary = [], former = [] } = Object.groupBy(new Set(backends), (address) =>
    ofCanary.has(address) ? "canary" : "former",
  );
  return { canary: share?.percent ? canary : [], former };
};

const chooserOf = (
  backends: readonly string[],
  { keys, canary: share }: Affinity & Balancing,
): ((client: string) => string | undefined) => {
  const versions = versionsOf(backends, share);
  const keyOf = (address: string): string => keys[address] ?? address;
  return withCanary(rendezvous(versions.former, keyOf), rendezvous(versions.canary, keyOf), share?.percent);
};

/** A backend occurs as often as its weight says. */
const weighted = (backends: readonly string[], balancing: Balancing | undefined): readonly string[] => {
  if (balancing === undefined) return [...new Set(backends)];
  const onNode = new Set(balancing.mode === "local-first" ? balancing.local : []);
  const preferred = (all: readonly string[]): readonly string[] => {
    const local = all.filter((address) => onNode.has(address));
    return local.length > 0 ? local : all;
  };
  const versions = versionsOf(backends, balancing.canary);
  const [canary, former] = [preferred(versions.canary), preferred(versions.former)];
  const weights = canaryWeights(balancing.canary?.percent ?? 0, canary.length, former.length);
  const repeated = (all: readonly string[], times: number): string[] =>
    all.flatMap((address) => Array(times).fill(address));
  return [...repeated(former, weights.former), ...repeated(canary, weights.canary)];
};

/** The set with those of `backends` that get new connections. With `client-ip` it is empty until `forContainer`. */
export const balancedSet = (
  spec: BackendSetSpec,
  backends: readonly string[],
  balancing: Balancing | undefined,
  placement: Placement,
): BackendSet => {
  if (balancing?.mode === "client-ip") {
    const choose = chooserOf(backends, balancing);
    return { ...spec, backends: [], backendFor: (attachments) => choose(clientKey(attachments, balancing.networkId)) };
  }
  return { ...spec, backends: assignIndexes(placement(spec.name), weighted(backends, balancing)) };
};

/** A container is a single client, so each of its sets with `client-ip` needs only one backend. */
export const forContainer = (shared: Ruleset | undefined, attachments: readonly Attachment[]): Ruleset | undefined => {
  if (!shared?.backendSets.some(({ backendFor }) => backendFor)) return shared;
  return shared.withBackends(
    shared.backendSets.map((set) => {
      if (set.backendFor === undefined) return set;
      const { backendFor, ...spec } = set;
      const backend = backendFor(attachments);
      return { ...spec, backends: backend === undefined ? [] : [backend] };
    }),
  );
};

/** All published ports of a service share a map, because a range may have hundreds. */
export const bucketMapName = ({ serviceId }: Affinity, family: 4 | 6): string =>
  `${BUCKET_MAP_PREFIX}${digestHex(serviceId)}_${family}`;

/** The backend of each bucket. Empty without backends. */
export const bucketMap = (affinity: Affinity & Balancing, family: 4 | 6, backends: readonly string[]): BackendSet => {
  const choose = chooserOf(backends, affinity);
  const buckets = Array.from(
    { length: choose("") === undefined ? 0 : BUCKETS },
    (_, bucket) => choose(String(bucket))!,
  );
  return { name: bucketMapName(affinity, family), family, backends: buckets };
};

/** Without a seed, each kernel would choose its own. */
const SEED = "0x74737761";

/** The expression for the backend of a packet's sender, in nft's syntax. */
export const bucketLookup = (affinity: Affinity, family: 4 | 6): string =>
  `jhash ${family === 4 ? "ip" : "ip6"} saddr mod ${BUCKETS} seed ${SEED} map @${bucketMapName(affinity, family)}`;
