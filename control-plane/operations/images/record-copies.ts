// Records what a node reports about its images.
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { copyId } from "#control-plane/state/node-images.ts";
import { readImage } from "#control-plane/state/reports/node-report.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { RecordCopiesRequest, RecordCopiesResponse } from "#proto/gen/dispatcher.ts";
import type { Node, NodeImage } from "#proto/gen/types.ts";
import { fitInDescription, IMAGES_PER_CALL, reportedBytes } from "#proto/model/image.ts";

/** For each node: about 20,000 usual images. */
export const MOST_COPY_BYTES = 4 << 20;

/** What one command can delete. The agent's own comparison removes the others. */
const MOST_REMOVED = 1_000;

const putCopy = (tx: Tx, nodeId: string, image: NodeImage): void => {
  const id = copyId(nodeId, image.digest);
  const before = tx.get("copy", id);
  if (!sameData(before?.image, image)) tx.put("copy", { id, meta: before?.meta, nodeId, image });
};

/** For the write that makes a node ready. Its images may have changed while it was away, or the state is that of a backup. */
export const recordDescribedImages = (tx: Tx, node: Node): void => {
  const { images } = node.description!;
  for (const image of images) putCopy(tx, node.id, image);
  if (!fitInDescription(images)) return;
  const digests = new Set(images.map(({ digest }) => digest));
  const gone = tx.copiesOfNode(node.id).filter(({ image }) => !digests.has(image!.digest));
  for (const { id } of gone.slice(0, MOST_REMOVED)) tx.delete("copy", id);
};

/** Throws TswarmError: invalid, exhausted. */
export const recordCopies = (
  tx: Tx,
  nodeId: string,
  { images, removed, list }: RecordCopiesRequest,
): RecordCopiesResponse => {
  if (images.length + removed.length > IMAGES_PER_CALL)
    throw fieldError("invalid", "images", `there are more than ${IMAGES_PER_CALL}`, "Use several calls");
  for (const id of removed.map((digest) => copyId(nodeId, digest))) if (tx.get("copy", id)) tx.delete("copy", id);
  for (const image of images.flatMap((given) => readImage(given) ?? [])) putCopy(tx, nodeId, image);
  const all = tx.copiesOfNode(nodeId).map(({ image }) => image!);
  // A session can record more than the limit, and the agent must list the images before it removes some.
  if (images.length > 0 && all.reduce((sum, image) => sum + reportedBytes(image), 0) > MOST_COPY_BYTES)
    throw fieldError(
      "exhausted",
      "images",
      `this node has ${all.length} or more`,
      "Remove some: tsctl image prune --all",
    );
  return { isRecorded: true, digests: list ? all.map(({ digest }) => digest) : [] };
};
