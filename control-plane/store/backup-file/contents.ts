// Reads the cluster state from a backup, to restore it or to verify that it can be restored.
import { assert } from "#base/assert.ts";
import { TswarmError } from "#base/errors.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import type { Backup } from "#control-plane/store/backup-file/format.ts";

export type BackupContents = {
  readonly clusterId: string;
  readonly clusterName: string;
  readonly createdAt: number;
  readonly index: number;
  readonly version: string;
  readonly bytes: number;
  readonly nodes: number;
  readonly services: number;
  readonly networks: number;
  readonly tasks: number;
};

/**
 * The state at the time of the backup, which must not be sealed. Throws `invalid` if no cluster can be restored from
 * it, `unsupported` for a newer format.
 */
export const stateOf = ({ header, chunks, sealed }: Backup): State => {
  assert(!sealed, "a sealed backup must be opened first");
  const state = createState();
  state.restore(header.index, chunks);
  const cluster = state.cluster();
  if (cluster?.id !== header.clusterId || cluster.caKeyPem.length === 0)
    throw new TswarmError("invalid", "the backup does not contain the cluster that its header names");
  return state;
};

export type StateContents = Omit<BackupContents, "createdAt" | "index" | "version" | "bytes">;

export const stateContents = (state: State): StateContents => ({
  clusterId: state.cluster()!.id,
  clusterName: state.cluster()!.spec?.name ?? "",
  nodes: state.count("node"),
  services: state.count("service"),
  networks: state.count("network"),
  tasks: state.count("task"),
});

/** A summary of a backup for users. `bytes`: size of the file. */
export const contentsOf = (backup: Backup): BackupContents => {
  const { createdAt, index, version } = backup.header;
  return { ...stateContents(stateOf(backup)), createdAt, index, version, bytes: backup.bytes };
};
