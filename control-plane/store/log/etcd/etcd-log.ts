// Implements the replicated log of control-plane/store/log/log.ts with etcd (docs/design/etcd.md).
import { TswarmError } from "#base/errors.ts";
import { MAX_PROPOSAL_BYTES, tooLarge } from "#control-plane/store/log/limits.ts";
import type { LogHealth, LogStatus, ReplicatedLog } from "#control-plane/store/log/log.ts";
import { publicKeyOf } from "./envelope.ts";
import type { Leader } from "./leader.ts";
import { raftIdsOf, withMember, withoutMember, withRecoveryKey } from "./manifest.ts";
import { Participant, type ParticipantOptions } from "./participant.ts";

export type EtcdLog = Omit<ReplicatedLog, "addMember"> & {
  /** A new member can read the log with the secret of `publicKey`. */
  addMember(nodeId: string, addr: string, publicKey?: string): Promise<number>;
  /** Lets this secret open the data without any manager. Another one than before also gives a new data key. Leader only. */
  setRecoverySecret(secret: string): Promise<void>;
  /** Throws as `propose` does on a manager that does not lead. */
  requireLeader(): void;
  logBytes(): number;
  /** The time that etcd has granted for this manager's lease. Undefined before the first one. */
  leaseMs(): number | undefined;
  /** Stops like a crash. */
  abandon(): void;
};

const statusOf = ({ replica, leaderId, canRead }: Participant, self: number): LogStatus => {
  const { view, applied } = replica;
  const members = (view?.manifest.members ?? []).map(({ raftId, nodeId, addr, voter }) => ({
    raftId,
    nodeId,
    addr,
    voter,
    leader: raftId === leaderId,
    reachable: raftId === self || (canRead && view!.leases.has(raftId)),
    // etcd stores the entries for all members.
    match: applied,
  }));
  const term = view?.leader?.term ?? 0;
  return { raftId: self, term, leaderId, isLeader: leaderId === self, commit: applied, applied, members };
};

const roleOf = ({ isRemoved, leader, leaderId }: Participant): LogHealth["role"] => {
  if (isRemoved) return "removed";
  if (leader) return "leader";
  return leaderId === 0 ? "candidate" : "follower";
};

const healthOf = (participant: Participant, heard: LogHealth["heard"]): LogHealth => {
  const { replica, problem, syncTimes, leader } = participant;
  const manifest = replica.view?.manifest;
  return {
    problem: problem?.message ?? "",
    sync: syncTimes.summary,
    syncTimes: syncTimes.histogram,
    snapshot: manifest?.snapshot.index ? manifest.snapshot : null,
    firstIndex: manifest?.firstIndex ?? 1,
    lastIndex: replica.applied,
    role: roleOf(participant),
    pending: leader?.pending ?? 0,
    heard,
    raftIds: manifest ? raftIdsOf(manifest) : [],
  };
};

/** Returns at once, and reads the log as soon as etcd answers. Closes the client when it stops. */
export const openEtcdLog = (options: ParticipantOptions): EtcdLog => {
  const { raftId, clock } = options;
  const listeners = new Set<(status: LogStatus) => void>();
  const heard = new Map<number, number>();
  const keyOf = ({ term, leaderId, members }: LogStatus): string => JSON.stringify([term, leaderId, members]);
  const participant = new Participant(options, () => {
    const before = reported;
    reported = status();
    for (const member of before.members) if (member.reachable) heard.set(member.raftId, clock.now());
    if (keyOf(before) !== keyOf(reported)) for (const listener of listeners) listener(reported);
  });
  const status = (): LogStatus => statusOf(participant, raftId);
  let reported = status();

  const requireLeader = (): Leader => {
    if (!participant.leader) throw participant.notLeader();
    return participant.leader;
  };

  return {
    status,
    requireLeader,
    health: () => healthOf(participant, heard),
    logBytes: () => participant.replica.logBytes,
    leaseMs: () => participant.leaseMs,
    onStatus(listener) {
      listeners.add(listener);
      listener(status());
      return () => listeners.delete(listener);
    },
    async propose(data) {
      if (data.length > MAX_PROPOSAL_BYTES) throw tooLarge(data);
      return requireLeader().propose(data);
    },
    readBarrier: () => (participant.canRead ? participant.refresh() : Promise.reject(participant.problem)),
    async addMember(nodeId, addr, publicKey) {
      const { members } = await requireLeader().changeManifest((manifest) =>
        withMember(manifest, nodeId, addr, publicKey),
      );
      return members.find((member) => member.nodeId === nodeId)!.raftId;
    },
    async removeMember(id) {
      const leader = requireLeader();
      if (id === raftId) throw new TswarmError("conflict", "the leader can't be removed before another manager leads");
      await leader.changeManifest((manifest) => withoutMember(manifest, id));
    },
    async setRecoverySecret(secret) {
      await requireLeader().changeManifest((manifest) => withRecoveryKey(manifest, publicKeyOf(secret)));
    },
    async transferLeadership(to) {
      requireLeader();
      if (to === raftId) return;
      const next = status().members.find(
        (other) => other.reachable && !other.leader && other.raftId === (to ?? other.raftId),
      );
      if (next === undefined) throw new TswarmError("unavailable", "no other manager can take over leadership now");
      await participant.handOver({ raftId: next.raftId, lease: participant.replica.view!.leases.get(next.raftId)! });
    },
    stop: () => participant.stop(),
    abandon: () => participant.abandon(),
  };
};
