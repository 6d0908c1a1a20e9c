// Which images a recovery needs from the repository: all, because a registry may be gone, or may have dropped a digest.

import { isCurrent, taggedAs, tagOf } from "#control-plane/operations/tags/read.ts";
import { canonicalName, imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type NodeImage, PullPolicy, type SavedImage, type ServiceSpec } from "#proto/gen/types.ts";
import { STATE_SERIES } from "#proto/model/backup.ts";
import { isLocalImage, pinOf } from "#proto/model/image.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { specsOf, stableSpecOf } from "#proto/model/revision.ts";
import { type UsedImage, usedImages, withoutDigest } from "#proto/model/used-images.ts";

/** It has no snapshot yet. `stacks` has "" for a service outside of stacks. `used` is enough to pull it. */
export type NeededImage = SavedImage & { readonly stacks: string[]; readonly used: UsedImage };

type Use = { readonly used: UsedImage; readonly stack: string; readonly isInUse: boolean };

const usesIn = (spec: ServiceSpec | undefined, stack: string, isInUse: boolean): Use[] =>
  spec?.task?.container ? usedImages(spec.task.container).map((used) => ({ used, stack, isInUse })) : [];

const allUses = (tx: ReadTx): Use[] => {
  const services = [...tx.all("service")].filter(({ pendingDelete }) => !pendingDelete);
  const ofServices = services.flatMap((service) =>
    specsOf(service).flatMap((spec) =>
      usesIn(spec, stackOf(service), spec === service.spec || spec === stableSpecOf(service)),
    ),
  );
  const ofReleases = [...tx.all("revision")].flatMap(({ spec, stack }) => usesIn(spec, stack, false));
  return [...ofServices, ...ofReleases].sort((a, b) => Number(b.isInUse) - Number(a.isInUse));
};

/** @param key a digest or a canonical name */
const copiesOf = (tx: ReadTx, key: string): NodeImage[] =>
  [...tx.all("node")].flatMap((node) => imagesOn(tx, node, key));

/** Whether a new node could pull the image. Undefined if neither a tag nor a copy has its name. */
const isPullable = (
  tx: ReadTx,
  { image, pullPolicy }: UsedImage,
  digest: string,
  copies: readonly NodeImage[],
): boolean | undefined => {
  const name = withoutDigest(image);
  const isId = digest.startsWith(name) || digest.startsWith(`sha256:${name}`);
  if (isId || isLocalImage(name) || pullPolicy === PullPolicy.PULL_NEVER) return false;
  const tagged = taggedAs(tx, name, digest);
  if (tagged !== undefined) return tagged.inRegistry;
  const hasName = (names: readonly string[]): boolean => names.map(canonicalName).includes(canonicalName(name));
  if (copies.some(({ pulledNames, pushedNames }) => hasName(pulledNames) || hasName(pushedNames))) return true;
  return copies.some(({ names }) => hasName(names)) ? false : undefined;
};

/** The names that services use for a pulled image, unless they mean another one by now. */
const pulledNames = (tx: ReadTx, uses: readonly Use[], digest: string): string[] =>
  uses
    .map(({ used }) => used.image)
    .filter((image) => !image.includes("@") || /:[^/]*$/.test(withoutDigest(image)))
    .map(withoutDigest)
    .filter((name) => !tagOf(tx, name)?.images.some((tagged) => isCurrent(tagged) && tagged.digest !== digest));

/** On the new manager, a name would count for the whole cluster. So a worker can't add one that no service uses. */
const ownNames = (tx: ReadTx, uses: readonly Use[], digest: string, known: readonly string[]): string[] =>
  known.filter((name) => {
    const tagged = taggedAs(tx, name, digest);
    return tagged
      ? isCurrent(tagged)
      : uses.some(({ used }) => canonicalName(withoutDigest(used.image)) === canonicalName(name));
  });

/** The images that services use, and then those that they would use after a rollback. It reads all specs. */
export const neededImages = (tx: ReadTx): NeededImage[] => {
  const digestOf = ({ used: { image, imageDigest } }: Use): string =>
    imageDigest || (copiesOf(tx, canonicalName(image)).map(pinOf)[0] ?? "");
  const before = new Map(tx.get("backup", STATE_SERIES)?.images.map((image) => [image.digest, image]));
  before.delete("");
  return [...Map.groupBy(allUses(tx), (use) => digestOf(use) || use.used.image).values()].map((all) => {
    const { used, isInUse } = all[0]!;
    const digest = digestOf(all[0]!);
    const copies = copiesOf(tx, digest);
    const saved = before.get(digest);
    const wasPulled = saved === undefined || saved.isPulled;
    const own = all.filter((use) => !(isPullable(tx, use.used, digest, copies) ?? wasPulled));
    const known = copies.length > 0 ? copies.flatMap(({ names }) => names) : (saved?.names ?? []);
    const isPulled = own.length === 0 || undefined;
    const names = [...new Set(isPulled ? pulledNames(tx, all, digest) : ownNames(tx, own, digest, known))];
    const stacks = [...new Set(all.map(({ stack }) => stack))];
    return { name: withoutDigest(used.image), digest, names, isInUse, isPulled, error: "", stacks, used };
  });
};
