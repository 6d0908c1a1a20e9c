// Shortens the lists of a node's description. The managers keep only the beginning of long lists, and refuse the session of
// a node whose description is too large.

/** A bit more than managers keep, so that they report what is missing. */
const LIST_BYTES = 160 << 10;
const MOST_NAMES = 64;

const firstOf = <T>(items: readonly T[]): T[] => {
  let bytes = 0;
  const end = items.findIndex((item) => (bytes += JSON.stringify(item).length) > LIST_BYTES);
  return items.slice(0, end < 0 ? items.length : end);
};

type Lists = {
  readonly images: readonly { readonly names: readonly string[] }[];
  readonly volumes: readonly string[];
  readonly volumeUses: Readonly<Record<string, number>>;
  readonly volumeOwners?: readonly unknown[];
  readonly routes: readonly string[];
  readonly addresses?: readonly string[];
  readonly hostPorts: readonly unknown[];
};

export const limitLists = <T extends Lists>(description: T): T => ({
  ...description,
  images: firstOf(description.images.map((image) => ({ ...image, names: image.names.slice(0, MOST_NAMES) }))),
  volumes: firstOf(description.volumes),
  volumeUses: Object.fromEntries(firstOf(Object.entries(description.volumeUses))),
  ...(description.volumeOwners && { volumeOwners: firstOf(description.volumeOwners) }),
  routes: firstOf(description.routes),
  ...(description.addresses && { addresses: firstOf(description.addresses) }),
  hostPorts: firstOf(description.hostPorts),
});
