// A single-member log in memory, for tests. It can simulate failures.

import { TswarmError } from "#base/errors.ts";
import { createHistogram } from "#base/histogram.ts";
import { MAX_PROPOSAL_BYTES, tooLarge } from "#control-plane/store/log/limits.ts";
import type { LogMember, LogStatus, ReplicatedLog, StateMachine } from "#control-plane/store/log/log.ts";

export type MemoryLog = ReplicatedLog & {
  readonly entries: Uint8Array[];
  /** Records calls: "remove ID" for removeMember, "transfer" for transferLeadership. */
  readonly changes: string[];
  /** Lets the next proposal fail before or after its commit. */
  failNext(when: "before" | "after", error: TswarmError): void;
  /** Runs `work` between the next proposal and its commit. */
  beforeCommit(work: () => void): void;
  /** Lets the next `times` read barriers, removals and transfers fail. */
  refuse(times: number): void;
  /** Changes the status and notifies the listeners. */
  setStatus(status: Partial<LogStatus>): void;
};

export const member = (raftId: number, nodeId: string, more: Partial<LogMember> = {}): LogMember => ({
  raftId,
  nodeId,
  addr: `${nodeId}:2377`,
  voter: true,
  leader: raftId === 1,
  reachable: true,
  match: 0,
  ...more,
});

export const createMemoryLog = (machine: StateMachine): MemoryLog => {
  const entries: Uint8Array[] = [];
  const changes: string[] = [];
  const listeners = new Set<(status: LogStatus) => void>();
  let failure: { readonly when: "before" | "after"; readonly error: TswarmError } | undefined;
  let beforeNextCommit: (() => void) | undefined;
  let refusals = 0;
  let lastId = 0;
  let stopped: TswarmError | undefined;
  let status: LogStatus = {
    raftId: 1,
    term: 1,
    leaderId: 1,
    isLeader: true,
    commit: 0,
    applied: 0,
    members: [member(1, "node1")],
  };
  const updateStatus = (next: Partial<LogStatus>): void => {
    status = { ...status, ...next };
    for (const listener of [...listeners]) listener(status);
  };
  const checkRefusals = async (): Promise<void> => {
    if (stopped) throw stopped;
    if (refusals > 0) {
      refusals--;
      throw new TswarmError("unavailable", "no quorum at the moment");
    }
  };
  return {
    entries,
    changes,
    setStatus: updateStatus,
    failNext: (when, error) => {
      failure = { when, error };
    },
    beforeCommit: (work) => {
      beforeNextCommit = work;
    },
    refuse: (times) => {
      refusals = times;
    },
    async propose(data) {
      if (stopped) throw stopped;
      if (data.length > MAX_PROPOSAL_BYTES) throw tooLarge(data);
      const failing = failure;
      failure = undefined;
      if (failing?.when === "before") throw failing.error;
      const work = beforeNextCommit;
      beforeNextCommit = undefined;
      work?.();
      const index = entries.push(data);
      machine.apply([{ kind: "entry", index, term: status.term, data }]);
      status = { ...status, commit: index, applied: index };
      if (failing) throw failing.error;
      return index;
    },
    readBarrier: checkRefusals,
    status: () => status,
    health: () => ({
      problem: "",
      sync: null,
      syncTimes: createHistogram().counts(),
      snapshot: null,
      firstIndex: 1,
      lastIndex: entries.length,
      pending: 0,
      heard: new Map(),
      role: status.isLeader ? "leader" : "follower",
      raftIds: status.members.map((m) => m.raftId),
    }),
    onStatus(listener) {
      listeners.add(listener);
      listener(status);
      return () => listeners.delete(listener);
    },
    async addMember(nodeId, addr) {
      const known = status.members.find((m) => m.nodeId === nodeId);
      if (known !== undefined) {
        updateStatus({ members: status.members.map((m) => (m === known ? { ...m, addr } : m)) });
        return known.raftId;
      }
      lastId = Math.max(lastId, ...status.members.map((m) => m.raftId)) + 1;
      updateStatus({ members: [...status.members, member(lastId, nodeId, { addr })] });
      return lastId;
    },
    async removeMember(raftId) {
      await checkRefusals();
      if (!status.members.some((m) => m.raftId === raftId)) throw new TswarmError("not_found", "no such manager");
      if (status.members.length === 1) throw new TswarmError("conflict", "the last manager can't be removed");
      changes.push(`remove ${raftId}`);
      updateStatus({ members: status.members.filter((m) => m.raftId !== raftId) });
    },
    async transferLeadership() {
      await checkRefusals();
      changes.push("transfer");
    },
    async stop() {
      stopped = new TswarmError("unavailable", "this manager is stopping");
    },
  };
};
