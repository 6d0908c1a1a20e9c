import { someOf } from "#base/text/some-of.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import type { ClusterRecord } from "#diagnosis/records/records.ts";
import { seriesText } from "#proto/model/backup.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";

type Backup = NonNullable<ClusterRecord["backups"]>[number];

const EXAMPLE = { volume: "data", subject: "volume data of db.1" };

const saveNow = ({ volume }: typeof EXAMPLE): string =>
  volume === "" ? "tsctl backup now" : commandLine`tsctl backup now ${volume}`;

const faultOf = <A>({ volume, subject, node }: Backup, since: number, more: A): Fault<typeof EXAMPLE & A> => ({
  args: { volume, subject, ...more },
  since,
  about: ["events"],
  concerns: [node],
});

const backupsOf = ({ about }: Cluster): readonly Backup[] => about?.backups ?? [];

const failed = declareKind({
  code: "backup_failed",
  severity: "wrong",
  example: { ...EXAMPLE, reason: "restic: unable to open repository" },
  title: ({ subject }) => `The backup of ${subject} has failed`,
  text: ({ reason }) => `${reason.replace(/\.$/, "")}. It is tried again later`,
  remedy: saveNow,
  find: (cluster) =>
    backupsOf(cluster).flatMap((each) => (each.error ? faultOf(each, each.failingSince, { reason: each.error }) : [])),
});

const late = declareKind({
  code: "backup_late",
  severity: "wrong",
  example: EXAMPLE,
  title: ({ subject }) => `The backup of ${subject} is late`,
  text: () => "Its upload or its command `before` takes long, or it waits for other backups of its node or service",
  remedy: () => "tsctl backup ls",
  find: (cluster) =>
    backupsOf(cluster).flatMap((each) =>
      !each.error && each.lateAt <= cluster.now ? faultOf(each, each.dueAt, {}) : [],
    ),
});

const MOST_NAMED = 3;

const missing = declareKind({
  code: "backup_missing",
  severity: "wrong",
  example: { subjects: [EXAMPLE.subject] },
  title: ({ subjects }) =>
    `${subjects.length === 1 ? "A volume has" : `${subjects.length} volumes have`} no backup yet`,
  text: ({ subjects }) => `Until the first scheduled backup, a lost disk loses ${someOf(subjects, MOST_NAMED)}`,
  remedy: () => "tsctl backup now",
  find(cluster) {
    // The others have a finding of their own.
    const waiting = backupsOf(cluster).filter(
      ({ unsavedSince, error, lateAt }) => unsavedSince !== undefined && !error && lateAt > cluster.now,
    );
    if (waiting.length === 0) return [];
    const since = Math.min(...waiting.map(({ unsavedSince }) => unsavedSince!));
    return [{ args: { subjects: waiting.map(({ subject }) => subject) }, since, about: ["events"] }];
  },
});

const incomplete = declareKind({
  code: "backup_incomplete",
  severity: "wrong",
  example: { images: ["localhost/app:1 (from node2: the node is not ready)"] },
  title: () => "The last backup lacks images that services use",
  text: ({ images }) => `A recovery would not bring back ${someOf(images, MOST_NAMED)}. The next backup tries again`,
  remedy: () => "tsctl backup now",
  find: (cluster) =>
    backupsOf(cluster).flatMap(({ unsavedImages: images }) =>
      images ? { args: { images }, since: 0, about: ["events"] } : [],
    ),
});

const notCleaned = declareKind({
  code: "backup_cleanup_failed",
  severity: "advice",
  example: { reason: "restic: repository is already locked" },
  title: () => "Old snapshots could not be removed",
  text: ({ reason }) =>
    `${reason.replace(/\.$/, "")}. The repository grows meanwhile. It is tried again after the next backup. If the storage forbids deletion, set --backup-retention=false`,
  remedy: () => "tsctl backup now",
  find: (cluster) =>
    [...new Set(backupsOf(cluster).flatMap(({ cleanupError }) => cleanupError || []))].map((reason) => ({
      args: { reason },
      since: 0,
      about: ["events"],
    })),
});

const damaged = declareKind({
  code: "backup_damaged",
  severity: "wrong",
  example: { ...EXAMPLE, snapshot: "3f2a91c0", reason: "restic: ciphertext verification failed" },
  title: ({ subject }) => `The backup of ${subject} can't be restored`,
  text: ({ snapshot, reason }) => `Snapshot ${snapshot} can't be read: ${reason.replace(/\.$/, "")}`,
  remedy: () => "tsctl backup verify --help",
  find: (cluster) =>
    backupsOf(cluster).flatMap(({ volume, verified = [] }) =>
      verified
        .filter(({ damage }) => damage !== "")
        .map(({ series, snapshot, at, damage }) => ({
          args: { volume, subject: seriesText(series), snapshot, reason: damage },
          since: at,
          about: ["events"],
        })),
    ),
});

const repositoryDamaged = declareKind({
  code: "backup_repository_damaged",
  severity: "wrong",
  example: { reason: "restic: pack 3f2a91c0: does not exist" },
  title: () => "The repository for backups is damaged",
  text: ({ reason }) =>
    `${reason.replace(/\.$/, "")}. Until it is repaired or replaced, each new snapshot is read back, and no old one is removed`,
  remedy: () => "tsctl backup verify --help",
  find: (cluster) =>
    backupsOf(cluster).flatMap(({ check }) =>
      check?.damage ? { args: { reason: check.damage }, since: check.damagedSince, about: ["events"] } : [],
    ),
});

const notChecked = declareKind({
  code: "backup_check_failed",
  severity: "advice",
  example: { reason: "restic: unable to open config file" },
  title: () => "The repository for backups could not be checked",
  text: ({ reason }) => `${reason.replace(/\.$/, "")}. It is tried again within an hour`,
  remedy: () => "tsctl backup status",
  find: (cluster) =>
    backupsOf(cluster).flatMap(({ check }) =>
      check?.error ? { args: { reason: check.error }, since: check.triedAt, about: ["events"] } : [],
    ),
});

const restoreWaits = declareKind({
  code: "restore_waits",
  severity: "wrong",
  example: { ...EXAMPLE, reason: "node1 has another volume data. Add a node" },
  title: ({ subject }) => `The restore of ${subject} waits`,
  text: ({ reason }) => reason.replace(/\.$/, ""),
  remedy: () => "tsctl backup ls",
  find: ({ about }) => (about?.restores ?? []).map(({ since, ...args }) => ({ args, since, about: ["nodes"] })),
});

export const BACKUP_KINDS: readonly Kind[] = [
  failed,
  late,
  missing,
  incomplete,
  notCleaned,
  damaged,
  repositoryDamaged,
  notChecked,
  restoreWaits,
];
