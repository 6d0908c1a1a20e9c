import type { ReadTx } from "#control-plane/state/types.ts";
import type { VolumeWait } from "#proto/gen/quorum.ts";

/** The moves, backups and restores that wait for the disruption budget of a service. */
export const volumeWaits = (tx: Pick<ReadTx, "all">): VolumeWait[] =>
  [...tx.all("move"), ...tx.all("backup"), ...tx.all("restore")].flatMap((work) => {
    if (work.budgetWait === undefined) return [];
    return { volumes: "volumes" in work ? work.volumes : [work.volume], budgetWait: work.budgetWait };
  });
