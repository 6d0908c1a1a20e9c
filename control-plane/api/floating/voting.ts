// From when a manager may grant leases of floating addresses. Times are those of the monotonic clock.
import type { Clock } from "#base/clock.ts";
import { LEASE_MS } from "#proto/model/floating.ts";

export type Voting = {
  readonly raftId: number;
  /** A restarted manager has forgotten its grants, and waits until they have run out. */
  readonly renewsFrom: number;
  /** After a change of the voters, a majority of former ones may have granted a lease. Only its holder is served meanwhile. */
  acquiresFrom(): number;
  voters(): readonly number[];
  /** Returns whether they have changed. @param voters sorted raft ids */
  setVoters(voters: readonly number[]): boolean;
};

export const createVoting = (clock: Clock, raftId: number, isRestarted: boolean): Voting => {
  let voters: readonly number[] = [];
  let changedAt = clock.monotonic();
  return {
    raftId,
    renewsFrom: changedAt + (isRestarted ? LEASE_MS : 0),
    acquiresFrom: () => changedAt + LEASE_MS,
    voters: () => voters,
    setVoters(next) {
      if (next.join() === voters.join()) return false;
      voters = next;
      changedAt = clock.monotonic();
      return true;
    },
  };
};
