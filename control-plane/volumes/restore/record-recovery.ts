// Notes in a restored state where it has come from, and which snapshots have its images.

import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { neededImages } from "#control-plane/volumes/needed-images.ts";
import { afterSuccess } from "#control-plane/volumes/series.ts";
import { BackupSeries, type BackupSnapshot, type Recovery, SavedImage } from "#proto/gen/types.ts";
import { STATE_SERIES } from "#proto/model/backup.ts";

/** Must be called before the new manager is registered. */
export const recordRecovery = (
  tx: Tx,
  { now }: WriteContext,
  snapshots: readonly BackupSnapshot[],
  chosen: Pick<Recovery, "choice" | "incomplete"> & { readonly state: BackupSnapshot },
): Recovery => {
  const { id, spec } = tx.cluster()!;
  const byDigest = Map.groupBy(
    snapshots.filter(({ clusterId }) => clusterId === id),
    ({ image }) => image,
  );
  const error = chosen.incomplete ? "no readable snapshot has it" : "the repository has no snapshot of it";
  const images = neededImages(tx).flatMap(
    (image) =>
      byDigest
        .get(image.digest)
        ?.toReversed()
        .map((snapshot) => SavedImage.fromPartial({ ...image, snapshot })) ??
      // Nodes will ask its registry.
      (image.isPulled ? [] : SavedImage.fromPartial({ ...image, error })),
  );
  const recovery = { ...chosen, images, managers: tx.managers().length };
  // A state is from the middle of its own backup. Repeating that would make an old state the latest one at once.
  const series = tx.get("backup", STATE_SERIES) ?? BackupSeries.fromPartial({ id: STATE_SERIES });
  const saved = afterSuccess(series, { requested: series.requested, beganAt: now, now }, chosen.state);
  tx.put("backup", { ...saved, repository: spec!.backup!.repository, needsCleanup: false, images, recovery });
  return recovery;
};
