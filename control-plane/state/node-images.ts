// Which images a node has, according to the table `copy`.

import { type Node, type NodeImage, TaggedImage } from "#proto/gen/types.ts";
import { familiarName, pinOf } from "#proto/model/image.ts";
import type { ReadTx } from "./types.ts";

type Copies = Pick<ReadTx, "copiesOfNode">;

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

/** The images of a node. With `key`, those that have this digest or canonical name. */
export const imagesOn = (tx: Copies, node: Node, key?: string): NodeImage[] =>
  key === "" ? [] : tx.copiesOfNode(node.id, key).map(({ image }) => image!);

export const hasCopy = (tx: Copies, node: Node, digest: string): boolean => imagesOn(tx, node, digest).length > 0;

export const isOnAnyNode = (tx: ReadTx, digest: string): boolean =>
  Iterator.from(tx.all("node")).some((node) => hasCopy(tx, node, digest));

/** The images that nodes have passed on under a name. What only one node has may be its own build. */
export const passedOnCopies = (tx: ReadTx, name: string, architecture: string): TaggedImage[] => {
  const nodes = [...tx.all("node")].filter(({ description }) => description?.arch === architecture);
  const named = nodes.flatMap((node) => imagesOn(tx, node, canonicalName(name)));
  const loaded = named.filter(({ names, pulledNames }) => names.includes(name) && !pulledNames.includes(name));
  return [...new Set(loaded.map(pinOf))]
    .filter((digest) => nodes.filter((node) => imagesOn(tx, node, digest).length > 0).length > 1)
    .map((digest) => TaggedImage.fromPartial({ digest, architecture }));
};
