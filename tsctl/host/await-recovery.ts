// The second part of `host restore` and `cluster restore --wait`: waits for the nodes, volumes and services, and says what has come back.

import { TswarmError } from "#base/errors.ts";
import { followChanges } from "#client/watch.ts";
import {
  type Node,
  type Recovery,
  RestorePhase,
  type SavedImage,
  type Service,
  type VolumeRestore,
} from "#proto/gen/types.ts";
import { hasNoBackup, isUnfinished, seriesText } from "#proto/model/backup.ts";
import { isLost, isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { undoneWarnings } from "#proto/model/undone-migration.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { explainOlderState, printChosen } from "#tsctl/backup/chosen-snapshots.ts";
import { followRestores } from "#tsctl/backup/follow-restores.ts";
import type { Cli } from "#tsctl/cli.ts";
import { missingImageText, printRecovery } from "#tsctl/cluster/restore-repository.ts";
import { lossAdvice, printVolumes, readLosses } from "#tsctl/cluster/restore-volumes.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { followServices } from "#tsctl/service/follow.ts";
import { listClients } from "#tsctl/vpn/clients.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

export type WaitOptions = TimeoutOption & { readonly startEmpty?: true };
export type Begun = {
  readonly recovery: Recovery;
  readonly nodeIds: readonly string[];
  readonly missing: readonly SavedImage[];
};

/** Applications may crash until their database has recovered, so only a time ends the wait. */
const SERVICES_MS = 600_000;

/** Waits until the new nodes have connected, and the former ones have returned or are removed. Returns those that are down. */
const awaitNodes = async (cli: Cli, ids: readonly string[], signal: AbortSignal): Promise<Node[]> => {
  const nodes = new Map<string, Node>();
  const load = async (): Promise<void> => {
    nodes.clear();
    for (const { node } of (await (await cli.control()).listNodes({ filters: [] })).nodes) nodes.set(node!.id, node!);
  };
  const isSettled = (node: Node): boolean => {
    if (node.missingSince === undefined) return !ids.includes(node.id) || isReady(node) || isLost(node);
    const isReplaced = ids.some((id) => isReady(nodes.get(id)) && nodes.get(id)!.status!.addr === node.status?.addr);
    return node.status?.silence?.hostAnswers === true && !isReplaced;
  };
  for await (const changes of followChanges(cli, { selectors: [{ table: "node" }], load }, signal)) {
    for (const { $case, value, isRemoved } of changes) {
      if ($case !== "node") continue;
      if (isRemoved) nodes.delete(value.id);
      else nodes.set(value.id, value);
    }
    if ([...nodes.values()].every(isSettled)) break;
  }
  return [...nodes.values()].filter(isLost);
};

const hasFailed = ({ phase }: VolumeRestore): boolean => phase === RestorePhase.RESTORE_FAILED;
const lacksSnapshot = (restore: VolumeRestore): boolean => hasNoBackup(restore) && isUnfinished(restore);

const readRestores = async (cli: Cli): Promise<VolumeRestore[]> => {
  const control = await cli.control();
  const all = (await control.listBackups({})).restores.sort((a, b) => b.meta!.createdAt - a.meta!.createdAt);
  // The user may have replaced a restore by that of another snapshot.
  return [...Map.groupBy(all, ({ series }) => series).values()]
    .filter((same) => same.some(({ isRecovery }) => isRecovery))
    .map((same) => same.find((each) => !hasFailed(each)) ?? same[0]!);
};

const awaitRestores = async (
  cli: Cli,
  startsEmpty: boolean,
  signal: AbortSignal,
): Promise<VolumeRestore[] | undefined> => {
  if (signal.aborted) return undefined;
  const control = await cli.control();
  const restores = await readRestores(cli);
  if (startsEmpty)
    for (const name of new Set(restores.filter(lacksSnapshot).map(({ volume }) => volume)))
      await control.restoreVolume({ name, snapshot: "", node: "", cancel: true, force: false });
  return followRestores(
    cli,
    restores.map(({ id }) => id),
    signal,
  );
};

const uses = (service: Service, { digest, name }: SavedImage): boolean =>
  [service.spec, stableSpecOf(service)]
    .flatMap((spec) => (spec?.task?.container ? usedImages(spec.task.container) : []))
    .some(({ image, imageDigest }) => (imageDigest === "" ? image === name : imageDigest === digest));

const formerNodeText = (node: Node): string =>
  `the address of the former node ${nodeName(node)} answers. If that is another host now: tsctl node rm --force ${nodeName(node)}`;

/** A client's file has the address and the key of its node, and no backup has that key. */
const lostClientWarnings = async (cli: Cli): Promise<string[]> => {
  const { nodes } = await (await cli.control()).listNodes({ filters: [] });
  return (await listClients(cli))
    .filter(({ nodeId }) => !nodes.some(({ node }) => node?.id === nodeId && isReady(node)))
    .map(({ name }) => `the VPN client ${name} has lost its node. Run \`tsctl vpn rm ${name}\`, and add it again`);
};

/**
 * Throws, or sets the exit code, unless all services run with their data.
 * @param again the command that continues the recovery
 */
export const awaitRecovery = async (
  cli: Cli,
  { recovery, nodeIds, missing }: Begun,
  { timeout, startEmpty }: WaitOptions,
  again = "the same command",
): Promise<void> => {
  const began = cli.monotonic();
  printChosen(cli, recovery, await readRestores(cli));
  const waiting = startWaiting(cli, { timeout });
  cli.out.write("Waiting for the nodes. Former ones have 30 s to return.\n");
  // Otherwise a volume may have a snapshot after all.
  const mayStartEmpty = recovery.incomplete === "";
  const down = await awaitNodes(cli, nodeIds, waiting.signal);
  const restores = await awaitRestores(cli, mayStartEmpty && startEmpty === true, waiting.signal).finally(waiting.stop);
  if (restores === undefined) return void waiting.reportEarlyEnd("the recovery", again);

  const listed = (await (await cli.control()).listServices({ filters: [] })).services;
  const services = listed
    .flatMap(({ service }) => (service && !service.pendingDelete ? service : []))
    .sort((a, b) => objectName(a).localeCompare(objectName(b)));
  const images = missing.map((image) => ({ ...image, isInUse: services.some((service) => uses(service, image)) }));
  const { restorable = [], otherLosses = [] } = Object.groupBy(await readLosses(cli), ({ snapshot, service }) =>
    snapshot !== "" && services.some((each) => objectName(each) === service) ? "restorable" : "otherLosses",
  );
  const problems = [
    ...restorable.map(lossAdvice),
    ...down.filter(({ id }) => nodeIds.includes(id)).map((node) => `node ${nodeName(node)} is down`),
    ...images.filter(({ isInUse }) => isInUse).map(missingImageText),
    ...restores
      .filter((restore) => isUnfinished(restore) || (hasFailed(restore) && restore.snapshot !== ""))
      .map(({ series, message }) => `${seriesText(series)} is not restored: ${message}`),
  ];
  warn(cli, ...down.filter(({ missingSince }) => missingSince !== undefined).map(formerNodeText));
  if (problems.length === 0) explainOlderState(cli, recovery, restores);
  const leftMs = timeout === undefined ? SERVICES_MS : Math.max(began + timeout - cli.monotonic(), 1);
  const outcome =
    problems.length === 0
      ? await followServices(cli, services, { timeout: leftMs, ignoresEarlierRollback: true })
      : "failed";

  printRecovery(cli, recovery, missing);
  printVolumes(cli, restores);
  warn(cli, ...otherLosses.map(lossAdvice));
  warn(cli, ...services.flatMap(undoneWarnings));
  warn(cli, ...(await lostClientWarnings(cli)));
  const empty = restores.filter((restore) => hasFailed(restore) && restore.snapshot === "");
  warn(cli, ...empty.map(({ series }) => `${seriesText(series)} had no snapshot, and begins empty`));
  warn(cli, ...images.filter(({ isInUse }) => !isInUse).map(missingImageText));
  if (outcome === "stable") cli.out.write("The services run. Point your DNS names to the new hosts.\n");
  if (problems.length === 0) return;
  for (const problem of problems) writeLine(cli.err, problem);
  const flag =
    mayStartEmpty && restores.some(lacksSnapshot) ? " With --start-empty, volumes without a snapshot begin empty." : "";
  throw new TswarmError("conflict", `not everything is back. Remove the causes above, and run ${again}.${flag}`);
};
