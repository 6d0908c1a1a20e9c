// Before 0.4.0, and while such a node was in the cluster, a loss was only noted in its service. The first releases did not
// note which replica had lost which volume.
import type { LostCopy, LostData } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { objectName } from "#proto/model/object-names.ts";
import type { Migration } from "./migration.ts";

/** Each of the slots has lost each of the volumes. Slot 0 stands for all. */
const everyCopy = ({ volumes, slots }: LostData): LostCopy[] =>
  volumes.flatMap((volume) => (slots.length === 0 ? [0] : slots).map((slot) => ({ volume, slot })));

export const lossesOfServices: Migration<"service"> = {
  name: "lost data",
  table: "service",
  rewrite(tx, service) {
    const lost = service.lostData;
    if (lost === undefined) return;
    const copies = lost.copies.length > 0 ? lost.copies : everyCopy(lost);
    if (copies.length > lost.copies.length) tx.put("service", { ...service, lostData: { ...lost, copies } });
    for (const { volume, slot } of copies) {
      const loss = { volume, slot, service: objectName(service), node: lost.node, at: lost.at, snapshot: "" };
      const id = seriesOf(volume, [loss], "");
      if (tx.get("loss", id) === undefined) tx.put("loss", { ...loss, id, meta: undefined });
    }
  },
};
