import type { Cluster } from "#diagnosis/records/cluster.ts";
import type { ClusterRecord } from "#diagnosis/records/records.ts";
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

const notCleaned = declareKind({
  code: "backup_cleanup_failed",
  severity: "advice",
  example: { reason: "restic: repository is already locked" },
  title: () => "Old snapshots could not be removed",
  text: ({ reason }) =>
    `${reason.replace(/\.$/, "")}. The repository grows meanwhile. It is tried again after the next backup`,
  remedy: () => "tsctl backup now",
  find: (cluster) =>
    [...new Set(backupsOf(cluster).flatMap(({ cleanupError }) => cleanupError || []))].map((reason) => ({
      args: { reason },
      since: 0,
      about: ["events"],
    })),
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

export const BACKUP_KINDS: readonly Kind[] = [failed, late, notCleaned, restoreWaits];
