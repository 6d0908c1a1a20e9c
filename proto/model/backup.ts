// Questions about backups and restores, and the tags by which snapshots describe themselves.
import { fieldError } from "#base/errors.ts";
import {
  type BackupPolicy,
  type BackupSeries,
  type BackupSettings,
  type BackupSnapshot,
  RestorePhase,
  type VolumeOwner,
  type VolumeRestore,
} from "#proto/gen/types.ts";

/** The id of the series with the cluster's state. */
export const STATE_SERIES = "cluster";

export const DEFAULT_SCHEDULE = "0 3 * * *";

/** When the state is saved, and the volumes without a schedule of their own. Empty: only on request. */
export const clusterSchedule = (settings: BackupSettings | undefined): string =>
  settings === undefined || settings.isUnscheduled ? "" : settings.schedule || DEFAULT_SCHEDULE;

/** A policy that has a schedule but no `keep` keeps all snapshots. */
export const hasDefaultRetention = ({ schedule, keep, isExcluded }: BackupPolicy): boolean =>
  schedule === "" && keep === undefined && !isExcluded;

/** The only file in its snapshots. */
export const STATE_FILE = "cluster.backup";

export const KEEP_FORMER_PASSWORD =
  "Keep the former password while the repository has earlier snapshots of the state: they need it as --former-secret-file";

/** The state of a repository whose secret can't be given to workers. */
export const UNUSABLE_SECRET = "unusable";

export const RETIRE_PASSWORD =
  'Workers may have seen the password of the backups before 0.5.0. When the upgrade is complete, retire it with `tsctl secret rotate`: see "The password of the backups" in the upgrade guide';

/** In the place of a snapshot's id, if a time chooses it. Earlier versions refuse this, whereas they would ignore the time. */
export const BY_TIME = "by-time";

/** As `tsctl image ls` prints it. */
export const imageId = (digest: string): string => digest.replace("sha256:", "").slice(0, 12);

const IMAGE_SERIES = "image:";

export const imageSeries = (digest: string, architecture: string): string =>
  `${IMAGE_SERIES}${imageId(digest)}:${architecture.replace(/\W/g, "")}`;

/** Of the tags and the files of snapshots. */
const FORMAT = 1;

type Owner = Pick<VolumeOwner, "service" | "slot">;

export const ownerName = ({ service, slot }: Owner): string => `${service}.${slot}`;

/** Stays the same when the volume moves, unless it has no owner. */
export const seriesOf = (volume: string, [first]: readonly Owner[], nodeName: string): string =>
  `${volume}/${first ? ownerName(first) : `@${nodeName}`}`;

/** Such as "volume data of db.1". */
export const seriesText = (series: string): string => {
  if (series.startsWith(IMAGE_SERIES)) return `image ${series.split(":")[1]}`;
  const [volume, owner] = series.split("/");
  if (owner === undefined) return "the cluster's state";
  return owner.startsWith("@") ? `volume ${volume} on ${owner.slice(1)}` : `volume ${volume} of ${owner}`;
};

/** A backup may wait for others, and the first one takes longer than those that follow. */
export const LATE_AFTER_MS = 1_800_000;

/** ms */
export const lateAt = ({ dueAt, durationMs }: BackupSeries): number =>
  dueAt === 0 ? Number.MAX_SAFE_INTEGER : dueAt + LATE_AFTER_MS + 2 * durationMs;

/** Without a schedule, only the user who has asked for a backup expects one. */
export const isFailing = ({ failure, schedule }: BackupSeries): boolean => failure !== undefined && schedule !== "";

/** A volume that waits for its first scheduled backup. */
export const isUnsaved = ({ volume, schedule, last }: BackupSeries): boolean =>
  volume !== "" && schedule !== "" && last === undefined;

export const isRequested = ({ requested, answered }: BackupSeries): boolean => requested > answered;

/** Tasks don't use the restored files yet. */
export const isUnfinished = ({ phase }: VolumeRestore): boolean => phase < RestorePhase.RESTORE_CLEANING;

export const isRestoreOver = ({ phase }: VolumeRestore): boolean => phase >= RestorePhase.RESTORE_DONE;

/**
 * The value for restic's `--tag`, which selects the snapshots of the same data. So those of a new, empty volume never push out
 * those of the one that was lost. Nor do the states that are saved after changes push out the scheduled ones.
 */
export const seriesTags = ({ clusterId, series, createdAt }: BackupSnapshot, isUnscheduled = false): string =>
  `tswarm-cluster=${clusterId},series=${series},${isUnscheduled ? "unscheduled=true" : `created=${createdAt}`}`;

/** The default retention removes no others, such as those that were made while a policy kept all. */
export const EXPIRING_TAG = "expires=true";

/** The flags of `restic backup` that describe a snapshot. */
export const snapshotFlags = (snapshot: BackupSnapshot, isUnscheduled = false): string[] => {
  const { volume, owners, node, bytes, image, imageIds } = snapshot;
  const tags = [
    // Earlier versions would list an image as a state, so it lacks the tag by which they know their snapshots.
    image
      ? `tswarm-images=${snapshot.clusterId},series=${snapshot.series},image=${image}`
      : seriesTags(snapshot, isUnscheduled),
    ...(volume === "" ? [] : [`volume=${volume}`]),
    ...owners.map((owner) => `owner=${ownerName(owner)}`),
    ...(snapshot.followsLoss ? ["follows-loss=true"] : []),
    ...(snapshot.expires ? [EXPIRING_TAG] : []),
    ...(snapshot.deployed ? [`deployed=${snapshot.deployed}`] : []),
    `bytes=${bytes}`,
    `format=${FORMAT}`,
  ];
  const needs = imageIds ? imageIds.split(" ").map((id) => `--tag=needs=${id}`) : [];
  return [`--host=${node}`, `--tag=${tags.join(",")}`, ...needs];
};

/** An entry of `restic snapshots --json`. */
export type ListedSnapshot = { id: string; time: string; hostname?: string; tags?: string[] | null; original?: string };

/** Undefined for the snapshots of other programs. Throws `unsupported` for a newer format, which may be the latest backup. */
export const snapshotOf = ({ id, time, hostname = "", tags, original }: ListedSnapshot): BackupSnapshot | undefined => {
  const values = (name: string): string[] =>
    (tags ?? []).flatMap((tag) => (tag.startsWith(`${name}=`) ? tag.slice(name.length + 1) : []));
  const [[image], [series], [volume = ""]] = [values("image"), values("series"), values("volume")];
  const [clusterId] = values(image ? "tswarm-images" : "tswarm-cluster");
  // `restic repair snapshots` has cut files out of it. The next backup saves the image again.
  if (image && tags?.includes("repaired")) return undefined;
  const [bytes, createdAt] = [Number(values("bytes")[0]) || 0, Number(values("created")[0]) || 0];
  if (clusterId === undefined || series === undefined) return undefined;
  if (Number(values("format")[0]) > FORMAT)
    throw fieldError(
      "unsupported",
      "repository",
      `a newer tswarm has made snapshot ${id.slice(0, 8)}`,
      "Use that version",
    );
  const owners = values("owner").flatMap((owner) => {
    const [, service, slot] = /^(.+)\.(\d{1,9})$/.exec(owner) ?? [];
    return service === undefined ? [] : { volume, service, slot: Number(slot) };
  });
  const at = Date.parse(time) || 0;
  const loss = values("follows-loss").length > 0 && { followsLoss: true };
  const imageIds = values("needs").join(" ");
  const [deployed] = values("deployed");
  const optional = {
    ...loss,
    ...(deployed && { deployed }),
    ...(original && { isRewritten: true }),
    ...(image && { image }),
    ...(imageIds && { imageIds }),
  };
  return { id: id.slice(0, 8), series, volume, owners, node: hostname, at, bytes, clusterId, createdAt, ...optional };
};

const MAX_VOLUME_NAME = 255;

/** The volume in which a restore keeps the files that it replaces. */
export const keptName = (restoreId: string, volume: string): string =>
  `replaced-${restoreId.slice(0, 6)}-${volume}`.slice(0, MAX_VOLUME_NAME);

/** The inverse of `keptName`. Other names stay as they are. */
export const formerName = (volume: string): string => volume.replace(/^(replaced-[0-9a-z]{6}-)+/, "");

/** If a recovery has found only snapshots after its `--at`, the restore has no `snapshot`, but the time of the oldest one. */
export const hasNoBackup = ({ snapshot, snapshotAt }: VolumeRestore): boolean => snapshot === "" && !snapshotAt;
