// Which jobs may work beside each other. The answers name no other job, because it may be another team's.

import type { Service } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import type { Job } from "./job.ts";

/** Each job is a restic with the repository's index in its memory. */
export const MOST_PER_QUEUE = 3;

const CLEANUP = "the removal of old snapshots";

/** `workingSince` (ms) is undefined while the job has stepped aside, or is idle. */
export type Begun = { readonly job: Job; readonly workingSince: number | undefined };

/** The stack of a volume. Without one, it is a team by itself. @param labelled the stack in its labels */
export const teamOf = (service: Service | undefined, volume: string, labelled = ""): string =>
  (service && stackOf(service)) || labelled || `volume ${volume}`;

const usesRepository = ({ job, workingSince }: Begun): boolean => workingSince !== undefined && !job.needsNoRepository;

const sharesLock = ({ locks }: Job, { job: other }: Begun): boolean =>
  !other.isIdle && locks !== "all" && other.locks !== "all" && locks.some((lock) => other.locks.includes(lock));

const queueWait = ({ queue, subject }: Job, working: readonly Begun[]): string | undefined => {
  if (queue === undefined) return undefined;
  const teams = working.flatMap(({ job }) => (job.queue?.name === queue.name ? job.queue.team : []));
  if (teams.includes(queue.team)) return `another ${subject?.table} of its stack`;
  return teams.length < MOST_PER_QUEUE ? undefined : `other ${subject?.table}s of its node`;
};

/** What the job must wait for, or undefined if it may work now. */
export const awaitedBy = (job: Job, others: readonly Begun[]): string | undefined => {
  if (others.some((other) => sharesLock(job, other))) return "another backup of its service";
  if (job.isIdle || job.needsNoRepository) return undefined;
  const working = others.filter(usesRepository);
  if (working.some((other) => other.job.locks === "all")) return CLEANUP;
  if (job.locks === "all" && working.length > 0) return "other work with the repository";
  return queueWait(job, working);
};

/** What a backup waits for while an urgent job needs the whole repository. @param now on the clock of `workingSince` */
export const awaitedForUrgent = (
  job: Job,
  others: readonly Begun[],
  now: number,
  patienceMs: number,
): string | undefined => {
  const takesLong = (other: Begun): boolean => usesRepository(other) && now - other.workingSince! >= patienceMs;
  return job.subject?.table === "backup" && !others.some(takesLong) ? CLEANUP : undefined;
};
