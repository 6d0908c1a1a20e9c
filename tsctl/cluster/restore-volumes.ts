// The second part of `cluster restore --repository`: the new manager restores the volumes, and the command watches it.

import { TswarmError } from "#base/errors.ts";
import { RestorePhase, type VolumeLoss, type VolumeRestore } from "#proto/gen/types.ts";
import { isUnfinished, seriesText } from "#proto/model/backup.ts";
import { lossRemedy, lossText } from "#proto/model/lost-data.ts";
import { followRestores, isStuck } from "#tsctl/backup/follow-restores.ts";
import { snapshotText } from "#tsctl/backup/snapshot-time.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { startWaiting } from "#tsctl/waiting.ts";

/** The data that the cluster had lost before its backup. A recovery brings back the volume that has taken its place. */
export const readLosses = async (cli: Cli): Promise<VolumeLoss[]> =>
  (await (await cli.control()).listBackups({})).losses;

export const lossAdvice = ({ volume, service, node, snapshot }: VolumeLoss): string =>
  `${lossText(service, volume, node)}. ${lossRemedy(volume, snapshot)}`;

/** Prints those that have their data. */
export const printVolumes = (cli: Cli, restores: readonly VolumeRestore[]): void => {
  const done = restores.filter((restore) => !isUnfinished(restore) && restore.phase !== RestorePhase.RESTORE_FAILED);
  for (const { series, nodeId, message, snapshot, snapshotAt } of done)
    if (nodeId === "") writeLine(cli.out, `Kept ${seriesText(series)}: ${message}`);
    else writeLine(cli.out, `Restored ${seriesText(series)} from ${snapshotText(snapshot, snapshotAt)}`);
};

export const awaitVolumes = async (cli: Cli): Promise<void> => {
  const ids = (await (await cli.control()).listBackups({})).restores.map(({ id }) => id);
  const waiting = startWaiting(cli, {});
  const restores = await followRestores(cli, ids, waiting.signal).finally(waiting.stop);
  if (restores === undefined) return void waiting.reportEarlyEnd("the volumes", "tsctl status");
  printVolumes(cli, restores);
  warn(cli, ...(await readLosses(cli)).map(lossAdvice));
  const waits = restores.filter((restore) => isUnfinished(restore) && restore.needsUser);
  warn(
    cli,
    ...waits.map(({ series, message }) => `${seriesText(series)} is not restored yet, and its tasks wait: ${message}`),
  );
  const failed = restores.filter((restore) => isStuck(restore) || restore.phase === RestorePhase.RESTORE_FAILED);
  if (failed.length > 0) {
    const reasons = failed.map(({ series, message }) => `${seriesText(series)} (${message})`).join(", ");
    throw new TswarmError("conflict", `the cluster is restored, but not ${reasons}. See: tsctl status`);
  }
  const { restored = [], kept = [] } = Object.groupBy(
    restores.filter((restore) => !isUnfinished(restore)),
    ({ nodeId }) => (nodeId === "" ? "kept" : "restored"),
  );
  const counts = `${restored.length} restored, ${kept.length} still on their nodes, ${waits.length} waiting`;
  cli.out.write(`Volumes: ${counts}. To see the services start: tsctl service ls\n`);
};
