// Follows the managers' records of backups and restores.

import { followChanges } from "#client/watch.ts";
import type { ListBackupsResponse } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";

const SELECTORS = [{ table: "backup" }, { table: "restore" }];

/** Yields all records, and again after each change, until `signal` is aborted. */
export async function* followRecords(cli: Cli, signal: AbortSignal): AsyncGenerator<ListBackupsResponse> {
  let records: ListBackupsResponse = { backups: [], restores: [], losses: [] };
  const load = async (): Promise<void> => {
    records = await (await cli.control()).listBackups({});
  };
  const changed = <T extends { id: string }>(all: T[], value: T, isRemoved: boolean): T[] => [
    ...all.filter(({ id }) => id !== value.id),
    ...(isRemoved ? [] : [value]),
  ];
  for await (const changes of followChanges(cli, { selectors: SELECTORS, load }, signal)) {
    for (const { $case, value, isRemoved } of changes)
      if ($case === "backup") records = { ...records, backups: changed(records.backups, value, isRemoved) };
      else if ($case === "restore") records = { ...records, restores: changed(records.restores, value, isRemoved) };
    yield records;
  }
}
