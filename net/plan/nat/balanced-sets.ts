// Fills backend sets according to the load balancing of their service (docs/design/networking.md).

import { type Affinity, type Balancing, BUCKETS, clientKey, rendezvous } from "#net/model/balancing.ts";
import { digestHex } from "#net/model/digest.ts";
import type { Attachment } from "#net/model/host-networks.ts";
import { assignIndexes, BUCKET_MAP_PREFIX, type Placement } from "#net/plan/nat/backend-sets.ts";
import type { BackendSet, BackendSetSpec, Ruleset } from "#net/plan/target.ts";

const chooserOf = (backends: readonly string[], { keys }: Affinity): ((client: string) => string | undefined) =>
  rendezvous(backends, (address) => keys[address] ?? address);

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
  const onNode = new Set(balancing?.local);
  const local = backends.filter((address) => onNode.has(address));
  return { ...spec, backends: assignIndexes(placement(spec.name), local.length > 0 ? local : backends) };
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
export const bucketMap = (affinity: Affinity, family: 4 | 6, backends: readonly string[]): BackendSet => {
  const choose = chooserOf(backends, affinity);
  const buckets = Array.from({ length: backends.length > 0 ? BUCKETS : 0 }, (_, bucket) => choose(String(bucket))!);
  return { name: bucketMapName(affinity, family), family, backends: buckets };
};

/** Without a seed, each kernel would choose its own. */
const SEED = "0x74737761";

/** The expression for the backend of a packet's sender, in nft's syntax. */
export const bucketLookup = (affinity: Affinity, family: 4 | 6): string =>
  `jhash ${family === 4 ? "ip" : "ip6"} saddr mod ${BUCKETS} seed ${SEED} map @${bucketMapName(affinity, family)}`;
