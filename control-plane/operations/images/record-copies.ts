// Records the images of a node that has too many for its description.
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { copyId } from "#control-plane/state/node-images.ts";
import { requiresTable } from "#control-plane/state/node-versions.ts";
import { readImage } from "#control-plane/state/reports/node-report.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { RecordCopiesRequest, RecordCopiesResponse } from "#proto/gen/dispatcher.ts";
import { IMAGES_PER_CALL, reportedBytes } from "#proto/model/image.ts";

/** For each node: about 20,000 usual images. */
export const MOST_COPY_BYTES = 4 << 20;

/** Throws TswarmError: invalid, exhausted. */
export const recordCopies = (
  tx: Tx,
  nodeId: string,
  { images, removed, list }: RecordCopiesRequest,
): RecordCopiesResponse => {
  // The first use of a table ends the way back to earlier versions. A report must not cause that.
  if (!requiresTable(tx, "copy")) return { isRecorded: false, digests: [] };
  if (images.length + removed.length > IMAGES_PER_CALL)
    throw fieldError("invalid", "images", `there are more than ${IMAGES_PER_CALL}`, "Use several calls");
  for (const id of removed.map((digest) => copyId(nodeId, digest))) if (tx.get("copy", id)) tx.delete("copy", id);
  for (const image of images.flatMap((given) => readImage(given) ?? [])) {
    const id = copyId(nodeId, image.digest);
    const before = tx.get("copy", id);
    if (!sameData(before?.image, image)) tx.put("copy", { id, meta: before?.meta, nodeId, image });
  }
  const all = tx.copiesOfNode(nodeId).map(({ image }) => image!);
  if (all.reduce((sum, image) => sum + reportedBytes(image), 0) > MOST_COPY_BYTES)
    throw fieldError(
      "exhausted",
      "images",
      `this node has ${all.length} or more`,
      "Remove some: tsctl image prune --all",
    );
  return { isRecorded: true, digests: list ? all.map(({ digest }) => digest) : [] };
};
