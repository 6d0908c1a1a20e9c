// Reads snapshots and the repository, and records the results.

import { fieldError, TswarmError } from "#base/errors.ts";
import { findRepositoryDamage, findSnapshotDamage } from "#base/linux/restic-checks.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { neededImages } from "#control-plane/volumes/needed-images.ts";
import { type Listing, readListing, SETTINGS } from "#control-plane/volumes/repository.ts";
import type { VerifyBackupsResponse } from "#proto/gen/control.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { imageId, imageSeries, STATE_SERIES, seriesText } from "#proto/model/backup.ts";
import { isDamaged, lastCheck, noteChecked, noteVerified } from "./damage.ts";
import { latestSnapshots } from "./latest.ts";

/** Weekly checks read all data in a quarter of a year. */
const PARTS = 12;

export type Verifying = {
  readonly state: ReadTx;
  readonly signal: AbortSignal;
  write(operation: (tx: Tx, ctx: WriteContext) => void): Promise<void>;
};

/** Drops the result if the cluster has another repository by now. */
const record = ({ write }: Verifying, url: string, note: (tx: Tx, now: number) => void): Promise<void> =>
  write((tx, { now }) => {
    if (tx.cluster()?.spec?.backup?.repository === url) note(tx, now);
  });

const list = ({ state, signal }: Verifying): Promise<Listing> => readListing(repositoryOf(state), SETTINGS, signal);

type Verified = { readonly snapshot: BackupSnapshot; readonly problem: string };

/** If the cleanup has removed the snapshot meanwhile, the one that has replaced it is read. */
const verifySnapshot = async (verifying: Verifying, snapshot: BackupSnapshot): Promise<Verified> => {
  const repository = repositoryOf(verifying.state);
  const problem = await findSnapshotDamage(repository, snapshot.id, verifying.signal);
  if (problem !== "") {
    const { snapshots } = await list(verifying);
    const latest = latestSnapshots(verifying.state, snapshots).get(snapshot.series);
    const isGone = !snapshots.some(({ id }) => id === snapshot.id);
    if (isGone && latest !== undefined && latest.at > snapshot.at) return verifySnapshot(verifying, latest);
  }
  await record(verifying, repository.url, (tx, now) => noteVerified(tx, now, snapshot, problem));
  return { snapshot, problem };
};

/** Reads the next part of the repository, or all of it if it is known to be damaged. Returns the damage, or "". */
export const verifyRepository = async (verifying: Verifying): Promise<string> => {
  const { state, signal } = verifying;
  const repository = repositoryOf(state);
  const isWhole = isDamaged(state);
  const part = isWhole ? "1/1" : `${(lastCheck(state).count % PARTS) + 1}/${PARTS}`;
  const damage = await findRepositoryDamage(repository, part, signal);
  await record(verifying, repository.url, (tx, now) => noteChecked(tx, now, damage, isWhole));
  return damage;
};

export type Selection = {
  /** Empty: all that the cluster saves. */
  readonly volumes: readonly string[];
  /** Absent: all volumes, and the state. */
  readonly ownsVolume?: ((name: string) => boolean) | undefined;
};

/** The series of the images that the saved state uses, but that have no snapshot. */
const missingImages = (tx: ReadTx, latest: readonly BackupSnapshot[]): string[] => {
  const saved = latest.flatMap(({ image }) => image ?? []);
  const known = [...(tx.get("backup", STATE_SERIES)?.images ?? []), ...neededImages(tx)];
  const forRollbacks = known.flatMap(({ isInUse, digest }) => (isInUse ? [] : digest));
  const excused = new Set([...saved, ...forRollbacks].map(imageId));
  const needed = latest.flatMap(({ imageIds }) => imageIds?.split(" ") ?? []);
  return needed.filter((id) => !excused.has(id)).map((id) => imageSeries(id, ""));
};

/** The series to read. A named volume needs no record, because it may have been lost. */
const selectSeries = (
  tx: ReadTx,
  latest: readonly BackupSnapshot[],
  { volumes, ownsVolume }: Selection,
): Set<string> => {
  const records = [...tx.all("backup")].map(({ id, volume }) => ({ series: id, volume }));
  if (volumes.length === 0) {
    const ofState = [STATE_SERIES, ...missingImages(tx, latest)].map((series) => ({ series, volume: "" }));
    const all = [...records, ...ofState, ...latest.filter(({ volume }) => volume === "")];
    return new Set(all.filter(({ volume }) => ownsVolume?.(volume) ?? true).map(({ series }) => series));
  }
  const byVolume = Map.groupBy([...records, ...latest], ({ volume }) => volume);
  const unknown = volumes.find((name) => name === "" || !byVolume.has(name));
  if (unknown !== undefined)
    throw fieldError(
      "not_found",
      "volume",
      `this cluster has no snapshot of "${unknown}"`,
      "See `tsctl backup status`",
    );
  return new Set(volumes.flatMap((name) => byVolume.get(name)!.map(({ series }) => series)));
};

/** Reads the snapshots that a recovery would use. Throws if the repository can't be reached. */
export async function* verifyLatest(verifying: Verifying, selection: Selection): AsyncGenerator<VerifyBackupsResponse> {
  const { snapshots, incomplete } = await list(verifying);
  if (incomplete !== "")
    yield { series: "", hasEnded: true, problem: `the latest snapshots may be missing: ${incomplete}` };
  const latest = latestSnapshots(verifying.state, snapshots);
  for (const series of selectSeries(verifying.state, [...latest.values()], selection)) {
    const snapshot = latest.get(series);
    if (snapshot === undefined) {
      yield { series, hasEnded: true, problem: "it has no snapshot" };
      continue;
    }
    yield { series, snapshot, hasEnded: false, problem: "" };
    yield { series, hasEnded: true, ...(await verifySnapshot(verifying, snapshot)) };
  }
}

/** `tsctl backup verify`. Without a selection, it also finds out whether known damage has been repaired. */
export async function* verifyBackups(
  verifying: Verifying,
  selection: Selection,
): AsyncGenerator<VerifyBackupsResponse> {
  const wasDamaged = isDamaged(verifying.state);
  yield* verifyLatest(verifying, selection);
  if (!wasDamaged || selection.volumes.length > 0 || selection.ownsVolume?.("") === false) return;
  yield { series: "", hasEnded: false, problem: "" };
  yield { series: "", hasEnded: true, problem: await verifyRepository(verifying) };
}

/** While the repository is damaged, a new snapshot may consist of damaged blocks. Throws `conflict` if it does. */
export const requireRestorable = async (verifying: Verifying, snapshot: BackupSnapshot): Promise<void> => {
  if (!isDamaged(verifying.state)) return;
  const images = verifying.state.get("backup", snapshot.series)?.images ?? [];
  for (const each of [snapshot, ...images.flatMap((image) => image.snapshot ?? [])]) {
    const { problem } = await verifySnapshot(verifying, each);
    if (problem === "") continue;
    const reason = `snapshot ${each.id} of ${seriesText(each.series)} can't be restored: ${problem}`;
    throw new TswarmError("conflict", `${reason}. Repair the repository, see \`tsctl backup verify --help\``);
  }
};
