// Which images a node has. Its description lists some hundred at most, so a node with more has all of them in the table `copy`.

import type { Node, NodeDescription, NodeImage } from "#proto/gen/types.ts";
import { familiarName } from "#proto/model/image.ts";
import type { ReadTx } from "./types.ts";

type Copies = Pick<ReadTx, "get" | "copiesOfNode">;

/**
 * A common form for the names of one image: "web", "web:latest", "localhost/web:latest" and "docker.io/library/web" are
 * equal. A reference with a digest is reduced to the digest.
 */
export const canonicalName = (image: string): string => {
  const [name = "", digest] = image.split("@");
  if (digest !== undefined) return digest;
  return familiarName(name.replace(/^localhost\//, ""));
};

/** The digests and canonical names by which an image is found. A name that looks like a digest must not pass for one. */
export const imageKeys = ({ digest, indexDigests, names }: NodeImage): string[] => [
  ...new Set([digest, ...indexDigests, ...names.map(canonicalName).filter((name) => !name.startsWith("sha256:"))]),
];

export const copyId = (nodeId: string, digest: string): string => `${nodeId}/${digest}`;

/** Descriptions are immutable. */
const indexes = new WeakMap<NodeDescription, ReadonlyMap<string, readonly NodeImage[]>>();

const indexOf = (description: NodeDescription): ReadonlyMap<string, readonly NodeImage[]> => {
  const known = indexes.get(description);
  if (known !== undefined) return known;
  const index = new Map<string, NodeImage[]>();
  for (const image of description.images)
    for (const key of imageKeys(image)) (index.get(key) ?? index.set(key, []).get(key)!).push(image);
  indexes.set(description, index);
  return index;
};

/** The images of a node. With `key`, those that have this digest or canonical name. */
export const imagesOn = (tx: Copies, { id, description }: Node, key?: string): NodeImage[] => {
  if (description === undefined || key === "") return [];
  const described = key === undefined ? description.images : (indexOf(description).get(key) ?? []);
  // The table is written first.
  const onlyDescribed = described.filter(({ digest }) => tx.get("copy", copyId(id, digest)) === undefined);
  return [...tx.copiesOfNode(id, key).map(({ image }) => image!), ...onlyDescribed];
};

export const hasCopy = (tx: Copies, node: Node, digest: string): boolean => imagesOn(tx, node, digest).length > 0;

export const isOnAnyNode = (tx: ReadTx, digest: string): boolean =>
  Iterator.from(tx.all("node")).some((node) => hasCopy(tx, node, digest));
