// Until 0.4.0, only a node with too many images for its description had rows in the table `copy`. A row counted more than
// the description.
import { copyId } from "#control-plane/state/node-images.ts";
import type { Migration } from "./migration.ts";

export const imagesOfDescriptions: Migration<"node"> = {
  name: "described images",
  table: "node",
  rewrite(tx, { id: nodeId, description }) {
    for (const image of description?.images ?? []) {
      const id = copyId(nodeId, image.digest);
      if (tx.get("copy", id) === undefined) tx.put("copy", { id, meta: undefined, nodeId, image });
    }
  },
};
