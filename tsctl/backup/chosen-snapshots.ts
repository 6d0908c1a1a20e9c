// What a recovery says about its snapshots before it waits.

import type { Recovery, VolumeRestore } from "#proto/gen/types.ts";
import { STATE_SERIES, seriesText } from "#proto/model/backup.ts";
import { snapshotText, snapshotTime } from "#tsctl/backup/snapshot-time.ts";
import type { Cli } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

/** The snapshots of one `backup now` begin at slightly different times. */
const TOGETHER_MS = 10_000;

export const printChosen = (cli: Cli, { state }: Recovery, restores: readonly VolumeRestore[]): void => {
  writeLine(cli.out, `Chose ${snapshotText(state!.id, state!.at)} for ${seriesText(STATE_SERIES)}`);
  for (const { series, snapshot, snapshotAt } of restores)
    if (snapshot !== "") writeLine(cli.out, `Chose ${snapshotText(snapshot, snapshotAt)} for ${seriesText(series)}`);
};

export const explainOlderState = (cli: Cli, { state }: Recovery, restores: readonly VolumeRestore[]): void => {
  if (!restores.some(({ snapshot, snapshotAt = 0 }) => snapshot !== "" && snapshotAt > state!.at + TOGETHER_MS)) return;
  const time = snapshotTime(state!.at);
  cli.out.write(
    `The state is older than the volumes. If services fail, check whether you changed a password or deployed after ${time}.\n` +
      `Then repeat that with \`tsctl secret rotate\` or \`tsctl stack deploy\`, or restore older data with \`tsctl volume restore --at ${time} NAME\`.\n`,
  );
};
