// Shows the progress of restores until none of them goes on by itself.

import { TswarmError } from "#base/errors.ts";
import { RestorePhase, type VolumeRestore } from "#proto/gen/types.ts";
import { isUnfinished, seriesText } from "#proto/model/backup.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { followRecords } from "#tsctl/backup/records.ts";
import type { Cli } from "#tsctl/cli.ts";
import { waitPrinter } from "#tsctl/output/budget-waits.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";

/** The restores of `cluster restore` never give up, but the command does. */
const MOST_ATTEMPTS = 3;

export const isStuck = ({ failure }: VolumeRestore): boolean => (failure?.attempts ?? 0) >= MOST_ATTEMPTS;

const progressText = ({ phase, snapshot, bytes, message }: VolumeRestore, node: string): string => {
  if (message !== "" && phase !== RestorePhase.RESTORE_CLEANING) return message;
  if (phase === RestorePhase.RESTORE_WAITING) return "waiting for a node";
  if (phase === RestorePhase.RESTORE_FETCHING) return `fetching snapshot ${snapshot} (${humanSize(bytes)}) on ${node}`;
  return phase === RestorePhase.RESTORE_SWITCHING ? "switching to the restored files" : `restored on ${node}`;
};

/** Returns the restores with these ids, or undefined if `signal` is aborted before. */
export const followRestores = async (
  cli: Cli,
  ids: readonly string[],
  signal: AbortSignal,
): Promise<VolumeRestore[] | undefined> => {
  const names = new Map<string, string>();
  const nameOf = async (id: string): Promise<string> => {
    if (id !== "" && !names.has(id)) {
      const { nodes } = await (await cli.control()).listNodes({ filters: [] });
      names.set(id, nodeNameOr(nodes.find(({ node }) => node?.id === id)?.node, id));
    }
    return names.get(id) ?? "";
  };
  const shown = new Map<string, string>();
  // The cause of earlier failures may be gone, so the next attempt counts.
  const earlier = new Map<string, number | undefined>();
  const failsAgain = (restore: VolumeRestore): boolean =>
    isStuck(restore) && restore.failure?.attempts !== earlier.get(restore.id);
  const printWait = waitPrinter(cli);
  for await (const records of followRecords(cli, signal)) {
    const restores = records.restores.filter(({ id }) => ids.includes(id));
    if (restores.length < ids.length)
      throw new TswarmError("unknown_outcome", "the managers no longer know the restore. See: tsctl volume ls");
    for (const restore of restores.filter(
      ({ phase, needsUser }) => phase !== RestorePhase.RESTORE_FAILED && !needsUser,
    )) {
      const text = `${seriesText(restore.series)}: ${restore.activity?.text ?? progressText(restore, await nameOf(restore.nodeId))}`;
      if (shown.get(restore.id) !== text) writeLine(cli.err, text);
      shown.set(restore.id, text);
      printWait(seriesText(restore.series), restore.budgetWait);
    }
    for (const { id, failure } of restores) if (!earlier.has(id)) earlier.set(id, failure?.attempts);
    if (restores.every((restore) => !isUnfinished(restore) || restore.needsUser || failsAgain(restore)))
      return restores;
  }
  return undefined;
};
