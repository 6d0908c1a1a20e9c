// Names that were given to images before 0.4.0 have no tag. The build of the user's manager won, or else the most common one.
// Where nothing says which of several builds is meant, the name stays without a tag, and users are asked to choose.
import { canonicalName, hasCopy, imagesOn, passedOnCopies } from "#control-plane/state/node-images.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Node, type NodeImage, TaggedImage } from "#proto/gen/types.ts";
import { pinOf } from "#proto/model/image.ts";
import { isManager } from "#proto/model/node.ts";
import { usedImages, withoutDigest } from "#proto/model/used-images.ts";
import type { Migration } from "./migration.ts";

/** A manager that has an image under the name. */
type Holder = { readonly node: Node; readonly digest: string };

const loadedNames = ({ names, pulledNames, pushedNames }: NodeImage): string[] =>
  names.filter((name) => !pulledNames.includes(name) && !pushedNames.includes(name));

const holdersOf = (tx: ReadTx, key: string): Holder[] =>
  tx.managers().flatMap((node) =>
    imagesOn(tx, node, key)
      .filter((image) => loadedNames(image).some((name) => canonicalName(name) === key))
      .map((image) => ({ node, digest: pinOf(image) })),
  );

const isDeployed = (tx: ReadTx, key: string, digest: string): boolean =>
  Iterator.from(tx.all("service"))
    .flatMap(({ spec }) => (spec?.task?.container ? usedImages(spec.task.container) : []))
    .some(({ image, imageDigest }) => imageDigest === digest && canonicalName(withoutDigest(image)) === key);

/** A build that only one node has may be a new one that waits for its deployment. */
const wasPassedOn = (tx: ReadTx, digest: string): boolean =>
  [...tx.all("node")].filter((node) => hasCopy(tx, node, digest)).length > 1;

/** The only build, or the one that services use, if the others are left from earlier deployments. */
const meaningOf = (tx: ReadTx, key: string, holders: readonly Holder[]): string | undefined => {
  const digests = [...new Set(holders.map(({ digest }) => digest))];
  if (digests.length === 1) return digests[0];
  const deployed = digests.filter((digest) => isDeployed(tx, key, digest));
  const others = digests.filter((digest) => !deployed.includes(digest));
  return deployed.length === 1 && others.every((digest) => wasPassedOn(tx, digest)) ? deployed[0] : undefined;
};

/** Its time is 0, so that it overtakes no change which a manager has postponed. */
const tagName = (tx: Tx, name: string): void => {
  const key = canonicalName(name);
  if ([name, key, `localhost/${key}`].some((id) => tx.get("tag", id) !== undefined)) return;
  const images: TaggedImage[] = [];
  const superseded: TaggedImage[] = [];
  for (const [architecture, holders] of Map.groupBy(holdersOf(tx, key), ({ node }) => node.description!.arch)) {
    const digest = meaningOf(tx, key, holders);
    if (digest === undefined) return;
    const nodeIds = new Set(holders.filter((holder) => holder.digest === digest).map(({ node }) => node.id));
    images.push(TaggedImage.fromPartial({ digest, architecture, nodeIds: [...nodeIds] }));
    const earlier = passedOnCopies(tx, name, architecture).filter((image) => image.digest !== digest);
    superseded.push(...earlier.map((image) => ({ ...image, isSuperseded: true })));
  }
  if (images.length > 0) tx.put("tag", { id: name, meta: undefined, images: [...images, ...superseded] });
};

export const untaggedNames: Migration<"copy"> = {
  name: "names without a tag",
  table: "copy",
  rewrite(tx, { nodeId, image }) {
    const node = tx.get("node", nodeId);
    if (node === undefined || !isManager(node)) return;
    for (const name of loadedNames(image!)) tagName(tx, name);
  },
};
