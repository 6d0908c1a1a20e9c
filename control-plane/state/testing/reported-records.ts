// For tests without agents, which give a node its volumes and images in its description.
import { sameData } from "#base/same-data.ts";
import { copyId } from "#control-plane/state/node-images.ts";
import { volumesOfNode } from "#control-plane/state/node-volumes.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type Node, NodeDescription } from "#proto/gen/types.ts";
import { listsOf, recordsOf } from "#proto/model/volume-records.ts";

const reportVolumes = (tx: Tx, node: Node, before: NodeDescription, after: NodeDescription): void => {
  const records = recordsOf(node.id, after);
  if (sameData(listsOf(records), listsOf(recordsOf(node.id, before)))) return;
  for (const { id, name } of [...volumesOfNode(tx, node)]) if (!after.volumes.includes(name)) tx.delete("volume", id);
  for (const record of records) tx.put("volume", { ...record, meta: tx.get("volume", record.id)?.meta });
};

const reportImages = (tx: Tx, { id: nodeId }: Node, before: NodeDescription, after: NodeDescription): void => {
  if (sameData(before.images, after.images)) return;
  const digests = new Set(after.images.map(({ digest }) => digest));
  for (const { digest } of before.images) if (!digests.has(digest)) tx.delete("copy", copyId(nodeId, digest));
  for (const image of after.images) {
    const id = copyId(nodeId, image.digest);
    tx.put("copy", { id, meta: tx.get("copy", id)?.meta, nodeId, image });
  }
};

/** Writes the records that an agent would send for the change of its description. */
export const reportRecords = (tx: Tx, node: Node, former: Node | undefined): void => {
  const [before, after] = [former, node].map((one) => NodeDescription.fromPartial(one?.description ?? {}));
  reportVolumes(tx, node, before!, after!);
  reportImages(tx, node, before!, after!);
};

/** Writes a node together with the records of the volumes and images in its description. */
export const putNode = (tx: Tx, node: Node): void => {
  reportRecords(tx, node, tx.get("node", node.id));
  tx.put("node", node);
};
