// Moves, backups and restores that wait, and moves that have failed.

import type { Cluster } from "#diagnosis/records/cluster.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";

const EXAMPLE = { work: "backup", volume: "data", subject: "volume data", reason: "it waits for its command `before`" };

type WorkArgs = typeof EXAMPLE;

const faultsIn = ({ about }: Cluster, hasFailed: boolean): Fault<WorkArgs>[] =>
  (about?.volumeTroubles ?? [])
    .filter((trouble) => trouble.hasFailed === hasFailed)
    .map(({ work, volumes, reason, since }) => {
      const subject = volumes.length === 0 ? "the cluster's state" : `volume ${volumes.join(", ")}`;
      return {
        args: { work, volume: volumes[0] ?? "", subject, reason: reason.replace(/\.$/, "") },
        since,
        about: ["events"],
      };
    });

const wayOut = ({ work, volume }: WorkArgs): string[] =>
  work === "backup" && volume !== "" ? [commandLine`To go without this backup: tsctl backup cancel ${volume}`] : [];

const waiting = declareKind({
  code: "volume_work_waiting",
  severity: "change",
  example: EXAMPLE,
  title: ({ work, subject }) => `The ${work} of ${subject} waits`,
  text: (args) => [args.reason, ...wayOut(args)].join(". "),
  remedy: () => "tsctl volume ls",
  find: (cluster) => faultsIn(cluster, false),
});

const moveFailed = declareKind({
  code: "move_failed",
  severity: "advice",
  example: { ...EXAMPLE, work: "move", reason: "the destination was removed" },
  title: ({ subject }) => `The move of ${subject} has failed`,
  text: ({ reason }) => `${reason}. The original stays in use. This is shown for an hour, or until you repeat the move`,
  remedy: () => "tsctl volume ls",
  find: (cluster) => faultsIn(cluster, true),
});

export const VOLUME_WORK_KINDS: readonly Kind[] = [waiting, moveFailed];
