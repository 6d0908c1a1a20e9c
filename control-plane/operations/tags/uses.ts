// Who needs which image, and which nodes may have it.
import { isActive } from "#control-plane/scheduler/filters.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Placement, ServiceSpec } from "#proto/gen/types.ts";
import { isManager } from "#proto/model/node.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { specsOf } from "#proto/model/revision.ts";
import { type UsedImage, usedImages } from "#proto/model/used-images.ts";
import { matchesPlacement } from "#specs/constraint.ts";

export type ImageUse = Pick<UsedImage, "image" | "imageDigest"> & {
  readonly stack: string;
  readonly placement: Placement | undefined;
};

const usesOf = (spec: ServiceSpec | undefined, stack: string): ImageUse[] => {
  const { container, placement } = spec?.task ?? {};
  const images = container === undefined ? [] : usedImages(container);
  return images.map(({ image, imageDigest }) => ({ image, imageDigest, stack, placement }));
};

/** The images of all specs that run, or that a rollback can bring back. */
export const keptImages = (tx: Pick<ReadTx, "all">): ImageUse[] => [
  ...[...tx.all("revision")].flatMap(({ spec, stack }) => usesOf(spec, stack)),
  ...[...tx.all("service")].flatMap((service) => specsOf(service).flatMap((spec) => usesOf(spec, stackOf(service)))),
];

/** Images may contain secrets. A worker is only trusted with those whose tasks it could get anyway. */
export const isTrustedWith = (node: Node, uses: readonly ImageUse[]): boolean =>
  isManager(node) || (isActive(node) && uses.some(({ placement }) => matchesPlacement(node, placement)));

/** Whether the node may get this image from others at its own request. */
export const mayFetch = (tx: ReadTx, node: Node, digest: string): boolean => {
  if (isManager(node)) return true;
  const present = [...tx.all("service")].flatMap(({ spec, pendingDelete }) => (pendingDelete ? [] : usesOf(spec, "")));
  return isTrustedWith(
    node,
    present.filter(({ imageDigest }) => imageDigest === digest),
  );
};
