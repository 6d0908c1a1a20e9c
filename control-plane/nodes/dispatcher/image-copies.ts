// Decides whether a node may remove an image because another node has it.
//
// Nodes have a fixed order, and each one relies only on nodes before it. So the first node with an image never removes it, even if
// all nodes ask at once, their descriptions are outdated, or different leaders answer. Managers come first, because their images
// decide what a name means.

import { imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, NodeImage } from "#proto/gen/types.ts";
import { isDrained, isManager, isReady } from "#proto/model/node.ts";

/** A change of role changes the order. By this time, removals that relied on the former order are in the descriptions. */
export const ROLE_CHANGE_MS = 600_000;

const comesBefore = (a: Node, b: Node): boolean => (isManager(a) === isManager(b) ? a.id < b.id : isManager(a));

/** Drained nodes are often removed next, and a degraded one may have a broken disk. */
const isReliable = (node: Node): boolean =>
  isReady(node) && !isDrained(node) && node.description?.componentErrors.length === 0;

/** Returns the digests of those `images` of `node` that another node keeps. That node must know their names too. */
export const keptElsewhere = (tx: ReadTx, node: Node, images: readonly NodeImage[], now: number): string[] => {
  const hasSettled = ({ certificatesSince }: Node): boolean =>
    certificatesSince === 0 || now - certificatesSince >= ROLE_CHANGE_MS;
  if (!hasSettled(node)) return [];
  const open = new Map(images.map(({ digest, names }) => [digest, names]));
  for (const other of tx.all("node")) {
    if (open.size === 0) break;
    if (!comesBefore(other, node) || !isReliable(other) || !hasSettled(other)) continue;
    const held = imagesOn(tx, other);
    const names = new Set(held.flatMap((image) => image.names));
    // The name may belong to a newer version there.
    const hasName = (name: string): boolean => names.has(name);
    for (const { digest } of held) if (open.get(digest)?.every(hasName)) open.delete(digest);
  }
  return images.map(({ digest }) => digest).filter((digest) => !open.has(digest));
};
