// Answers "would a recovery work?" by comparing what services use with what the repository has.

import { readResticSecret, reusedPassword } from "#base/restic-repository.ts";
import { sealsWithUnlockKey } from "#control-plane/operations/cluster/backup-settings.ts";
import { lossesOf } from "#control-plane/operations/volumes/volume-losses.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Copy, currentCopies } from "#control-plane/volumes/copies.ts";
import { type NeededImage, neededImages } from "#control-plane/volumes/needed-images.ts";
import type { Listing } from "#control-plane/volumes/repository.ts";
import { BackupStatus } from "#proto/gen/control.ts";
import type { BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { isFailing, lateAt, RETIRE_PASSWORD, STATE_SERIES, UNUSABLE_SECRET } from "#proto/model/backup.ts";
import { isManager } from "#proto/model/node.ts";
import { lastCheck, lastVerified } from "./damage.ts";
import { deployedDigest } from "./deployed.ts";
import { latestSnapshots } from "./latest.ts";
import { allPoliciesIn } from "./policies.ts";

type Judged = Partial<BackupStatus>;

type Known = {
  readonly tx: ReadTx;
  readonly now: number;
  /** By series. */
  readonly latest: ReadonlyMap<string, BackupSnapshot>;
  readonly isComplete: boolean;
};

const SAVE = "Run `tsctl backup now`";

/** The error may be hours old, and so may the remedy in it. */
const failureText = ({ volume, failure }: BackupSeries): string =>
  `Its last backup has failed. Try \`${`tsctl backup now ${volume}`.trim()}\` first. The error was: ${failure!.reason}`;

const problem = (state: string, reason: string): Judged => ({ state, reason, isProblem: true });

/** Versions before 0.5.0 have accepted a secret that repeats the password. Empty if workers can get theirs. */
const secretProblem = (tx: ReadTx): string => {
  const { repository: url, secret } = tx.cluster()!.spec!.backup!;
  const variables = readResticSecret(tx.fileByName("secret", secret)?.spec?.data ?? Buffer.alloc(0));
  const reuse = variables instanceof Map && reusedPassword({ url, variables: Object.fromEntries(variables) });
  if (!reuse || [...tx.all("node")].every(isManager)) return "";
  return `Workers can't save or restore volumes, because the secret ${reuse.reason}. ${reuse.remedy} with \`tsctl secret rotate ${secret} FILE\``;
};

const judgeRepository = (tx: ReadTx, { snapshots, incomplete }: Listing): Judged => {
  const { damage, error } = lastCheck(tx);
  if (tx.cluster()?.spec?.backup === undefined)
    return problem("missing", "Set one with `tsctl cluster update --backup-repository`");
  const ofSecret = secretProblem(tx);
  if (ofSecret !== "") return problem(UNUSABLE_SECRET, ofSecret);
  if (incomplete !== "") return problem("unreadable", incomplete);
  if (damage !== "") return problem("damaged", damage);
  if (error !== "") return problem("unreadable", `Its last check has failed: ${error}`);
  const isShared = snapshots.some(({ series, clusterId }) => series === STATE_SERIES && clusterId !== tx.cluster()!.id);
  const notes = [
    isShared && "It has the states of several clusters, so a recovery needs --snapshot",
    tx.cluster()!.isBackupPasswordExposed && RETIRE_PASSWORD,
    sealsWithUnlockKey(tx) && "Until then, a recovery needs the unlock key too",
  ];
  return { state: "ok", reason: notes.filter(Boolean).join(". ") };
};

const judgeSeries = ({ tx, now, latest, isComplete }: Known, id: string): Judged => {
  const series = tx.get("backup", id);
  const snapshot = latest.get(id);
  if (snapshot === undefined)
    return isComplete ? problem("unsaved", series?.failure ? failureText(series) : SAVE) : problem("unknown", "");
  const verified = lastVerified(tx, snapshot);
  const saved = { state: "saved", snapshot, checkedAt: verified?.at ?? 0 };
  if (verified?.damage) return { ...saved, ...problem("damaged", verified.damage) };
  if (series && isFailing(series)) return { ...saved, ...problem("outdated", failureText(series)) };
  if (series && lateAt(series) <= now) return { ...saved, ...problem("outdated", "Its backup is late") };
  if (snapshot.isRewritten)
    return {
      ...saved,
      ...problem("outdated", `restic has repaired, changed or copied its snapshot, which may lack files. ${SAVE}`),
    };
  if (snapshot.deployed && snapshot.deployed !== deployedDigest(tx))
    return {
      ...saved,
      ...problem("outdated", `A recovery would bring back earlier services, secrets or configs. ${SAVE}`),
    };
  return saved;
};

const judgeVolume = (known: Known, copy: Copy, isExcluded: boolean, isLost: boolean): Judged => {
  const judged = judgeSeries(known, copy.series);
  if (judged.state === "unsaved" && isExcluded) return { state: "excluded", reason: "Its services exclude it" };
  if (judged.isProblem) return judged;
  if (isLost) return { ...judged, ...problem("outdated", "It has lost its data. See `tsctl status`") };
  if (copy.record.createdAt > judged.snapshot!.createdAt)
    return {
      ...judged,
      ...problem(
        "outdated",
        `The snapshot is of a former volume with this name. Run \`tsctl backup now ${copy.volume}\``,
      ),
    };
  const state = known.latest.get(STATE_SERIES);
  if (state !== undefined && state.at < judged.snapshot!.createdAt)
    return {
      ...judged,
      ...problem("outdated", `It is newer than the saved state, so a recovery would miss it. ${SAVE}`),
    };
  return judged;
};

const volumeRows = (known: Known): Judged[] => {
  const policies = allPoliciesIn(known.tx);
  const rows = currentCopies(known.tx, () => true).flatMap((copy) => {
    const [found] = policies.of(copy);
    if (found === undefined) return [];
    const isLost = lossesOf(known.tx, copy).length > 0 || copy.record.isMissing;
    const judged = judgeVolume(known, copy, found.policy.isExcluded ?? false, isLost);
    return { kind: "volume", name: copy.volume, series: copy.series, ...judged };
  });
  return rows.sort((a, b) => a.series.localeCompare(b.series));
};

/** @param snapshots one for each architecture */
const judgeImage = (
  known: Known,
  { name, digest, isPulled }: NeededImage,
  snapshots: readonly BackupSnapshot[],
): Judged => {
  const all = snapshots.map(({ series }) => judgeSeries(known, series));
  const worst = all.find(({ isProblem }) => isProblem) ?? all[0];
  if (worst !== undefined) return worst;
  if (known.tx.cluster()?.spec?.backup?.withoutImages)
    return {
      state: "excluded",
      reason: `--backup-images is false, so its services would start only ${isPulled ? "if its registry still has it" : "after you load it"}`,
    };
  const attempt = known.tx
    .get("backup", STATE_SERIES)
    ?.images.find((each) => each.digest === digest && each.name === name);
  return known.isComplete ? problem("unsaved", attempt?.error || SAVE) : problem("unknown", "");
};

const imageRows = (known: Known): Judged[] => {
  const byDigest = Map.groupBy(known.latest.values(), ({ image }) => image);
  return neededImages(known.tx)
    .filter(({ isInUse }) => isInUse)
    .map((image) => ({
      kind: "image",
      name: image.name,
      stacks: image.stacks,
      ...judgeImage(known, image, byDigest.get(image.digest) ?? []),
    }))
    .sort((a, b) => a.name!.localeCompare(b.name!));
};

/** @param listing if the repository could not be listed, it is empty, and incomplete for that reason */
export const backupStatus = (tx: ReadTx, now: number, listing: Listing): BackupStatus[] => {
  const known = { tx, now, latest: latestSnapshots(tx, listing.snapshots), isComplete: listing.incomplete === "" };
  const url = tx.cluster()?.spec?.backup?.repository ?? "";
  return [
    { kind: "repository", name: url, checkedAt: lastCheck(tx).at, ...judgeRepository(tx, listing) },
    { kind: "state", name: STATE_SERIES, series: STATE_SERIES, ...judgeSeries(known, STATE_SERIES) },
    ...volumeRows(known),
    ...imageRows(known),
  ].map((row) => BackupStatus.fromPartial(row));
};
