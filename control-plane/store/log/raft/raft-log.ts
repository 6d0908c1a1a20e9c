// Implements the replicated log of control-plane/store/log/log.ts with raft, and the interface that the transport calls.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { LogHealth, LogMember, LogStatus, ReplicatedLog, StateMachine } from "#control-plane/store/log/log.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { RaftLoop } from "#control-plane/store/log/raft/loop.ts";
import { type InitialMembers, openMemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { encodePeer, type Peer } from "#control-plane/store/log/raft/peers.ts";
import { REJOIN } from "#control-plane/store/log/raft/rejoin.ts";
import type { ConnectTransport, TransportHost } from "#control-plane/store/log/raft/transport.ts";
import { majority } from "#control-plane/store/log/raft-algorithm/quorum.ts";
import type { ConfChange, Summary } from "#control-plane/store/log/raft-algorithm/types.ts";

export type RaftLogOptions = {
  readonly dir: string;
  readonly raftId: number;
  readonly clusterId: string;
  /** How a member with a new folder starts. Ignored when the folder holds a log. */
  readonly initialMembers: InitialMembers | null;
  readonly stateMachine: StateMachine;
  readonly transport: ConnectTransport;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly tickMs?: number; // 50
  /** A follower campaigns after 1–2 times this many ticks of silence. */
  readonly electionTicks?: number; // 10
  readonly heartbeatTicks?: number; // 2
  /** Returns the number of the cluster's nodes. The leader of a large cluster may be silent for longer. */
  readonly nodes?: () => number;
  readonly snapshotEvery?: number; // 10,000 entries
  readonly keepEntries?: number; // 5,000, at most 16 MiB
  readonly segmentBytes?: number; // 16 MiB
  readonly disk?: Disk;
  /** Encrypt the member's files. */
  readonly keys: DataKeys;
  /** Called when the log stopped because of a disk error or a broken invariant. The process should exit. */
  readonly onFatal: (error: unknown) => void;
  /** Called when another manager answers that this one was removed from the cluster. */
  readonly onRemoved?: () => void;
};

export type RaftLog = ReplicatedLog & {
  /** For the server side of the transport. */
  readonly host: TransportHost;
  /** Stops immediately, without syncing and without transferring leadership, like a crash. */
  abandon(): void;
};

/** Delay before a leader whose disk is full or hangs tries again to transfer its leadership. */
const HANDOVER_RETRY_MS = 10_000;

/**
 * How far a learner may be behind when it becomes a voter. From then on a majority may depend on it, and new entries
 * are committed only after it has received the missing ones.
 */
const MAX_VOTER_LAG = { entries: 500, bytes: 1 << 20 };

/**
 * The least election timeout in a large cluster. Its leader is suddenly busy when all agents reconnect, and an election
 * would make them begin again.
 */
const BUSY_MS = { perNode: 1, most: 2_000 };

/** Number of election timeouts without a message after which a member counts as unreachable. */
const SILENT_ELECTIONS = 2;

/**
 * Opens this member's log, restores the state machine from the newest snapshot and takes part in the cluster. Throws
 * `conflict` when the folder belongs to another member or another process uses it, and `internal` when it is damaged.
 */
export const openRaftLog = async (options: RaftLogOptions): Promise<RaftLog> => {
  const disk = options.disk ?? nodeDisk;
  const segmentBytes = options.segmentBytes ?? 16 << 20;
  const { logger, clock, raftId, clusterId } = options;
  const tickMs = options.tickMs ?? 50;
  const electionTicks = options.electionTicks ?? 10;
  const files = await openMemberFiles({ ...options, disk, segmentBytes });
  const listeners = new Set<(status: LogStatus) => void>();
  let lastReported: (Pick<Summary, "term" | "leader" | "conf"> & { peersVersion: number }) | null = null;
  const heard = new Map<number, number>();
  let removed = false;

  /**
   * Whether the member answers this leader. The core's `recentActive` can't be used: it is reset after each election
   * timeout and stays false until the next answer.
   */
  const isActive = (id: number): boolean =>
    id === raftId ||
    (!loop.unreachable.has(id) && clock.now() - (heard.get(id) ?? 0) < SILENT_ELECTIONS * electionTicks * tickMs);

  const status = (): LogStatus => {
    const raft = loop.node.status();
    const progress = new Map(raft.progress.map((p) => [p.id, p]));
    const isLeader = raft.role === "leader";
    const member = (id: number): LogMember => ({
      raftId: id,
      nodeId: loop.peers.get(id)?.nodeId ?? "",
      addr: loop.peers.get(id)?.addr ?? "",
      voter: raft.conf.voters.includes(id),
      leader: raft.leader === id,
      reachable: isLeader ? isActive(id) : id === raftId || !loop.unreachable.has(id),
      match: progress.get(id)?.match ?? 0,
    });
    const members = [...raft.conf.voters, ...raft.conf.learners].sort((a, b) => a - b).map(member);
    return {
      raftId,
      term: raft.term,
      leaderId: raft.leader,
      isLeader,
      commit: raft.commit,
      applied: loop.applied,
      members,
    };
  };

  const healthRole = (): LogHealth["role"] => {
    if (removed) return "removed";
    const { role, conf } = loop.node.status();
    if (conf.learners.includes(raftId)) return "learner";
    return role === "leader" || role === "follower" ? role : "candidate";
  };

  const health = (): LogHealth => {
    const { conf } = loop.node.status();
    return {
      ...loop.health(),
      role: healthRole(),
      heard,
      raftIds: [...conf.voters, ...conf.learners, ...conf.removed],
    };
  };

  const afterTurn = () => {
    const { term, leader, conf } = loop.node.summary();
    const { peersVersion } = loop;
    if (
      term === lastReported?.term &&
      leader === lastReported.leader &&
      conf === lastReported.conf &&
      peersVersion === lastReported.peersVersion
    )
      return;
    lastReported = { term, leader, conf, peersVersion };
    const now = status();
    for (const listener of listeners) listener(now);
  };

  let nextHandoverAt = 0;

  /**
   * Transfers leadership when this leader's disk is full or hangs. The disk of the next leader may be no better, so there
   * is a delay between attempts.
   */
  const handOverForDisk = () => {
    const { role, conf } = loop.node.status();
    if (role !== "leader" || conf.voters.length < 2 || clock.monotonic() < nextHandoverAt) return;
    nextHandoverAt = clock.monotonic() + HANDOVER_RETRY_MS;
    logger.error("transferring leadership", { reason: loop.diskProblem });
    transferLeadership().catch((error) => logger.warn("failed to transfer leadership", { error }));
  };

  /** Promotes a learner that has caught up to voter. */
  const onTick = () => {
    const busyMs = Math.min((options.nodes?.() ?? 0) * BUSY_MS.perNode, BUSY_MS.most);
    loop.node.expectSilence(Math.floor(busyMs / tickMs));
    if (loop.problem !== "" || loop.isDiskLagging) handOverForDisk();
    const { role, conf } = loop.node.summary();
    if (role !== "leader" || conf.learners.length === 0) return;
    const raft = loop.node.status();
    const ready = raft.progress.find(
      (p) =>
        p.learner &&
        p.state === "replicate" &&
        isActive(p.id) &&
        p.match + MAX_VOTER_LAG.entries >= raft.commit &&
        loop.node.committedBytesAfter(p.match) <= MAX_VOTER_LAG.bytes,
    );
    const peer = ready && loop.peers.get(ready.id);
    if (peer === undefined) return;
    const result = loop.proposeConfChange({ kind: "add-voter", id: peer.raftId, context: encodePeer(peer) });
    if (result !== "conf_pending") result.catch(() => {});
  };

  const loop = new RaftLoop({
    files,
    disk,
    stateMachine: options.stateMachine,
    clock,
    random: options.random,
    logger,
    tickMs,
    electionTicks,
    heartbeatTicks: options.heartbeatTicks ?? 2,
    snapshotEvery: options.snapshotEvery ?? 10_000,
    segmentBytes,
    keepEntries: options.keepEntries ?? 5000,
    onFatal: options.onFatal,
    afterTurn,
    onTick,
  });

  const nextTick = (): Promise<void> => new Promise((resolve) => clock.after(tickMs, resolve));

  /**
   * Proposes a membership change and waits until it is applied. `change` is called when no other change is in progress,
   * and derives the change from the present members; null: nothing to do.
   */
  const changeMembers = async (change: () => ConfChange | null): Promise<void> => {
    for (let tries = 0; tries < electionTicks * 10; tries++) {
      if (loop.stopped !== null) throw loop.stopped;
      if (loop.node.status().role !== "leader") throw loop.notLeader();
      const wanted = change();
      if (wanted === null) return;
      const result = loop.proposeConfChange(wanted);
      if (result !== "conf_pending") {
        await result;
        return;
      }
      await nextTick();
    }
    throw loop.refusal("conf_pending");
  };

  const addMember = async (nodeId: string, addr: string): Promise<number> => {
    let id = 0;
    await changeMembers(() => {
      const known = [...loop.peers.values()].find((p) => p.nodeId === nodeId);
      const { conf } = loop.node.status();
      id = known?.raftId ?? Math.max(...conf.voters, ...conf.learners, ...conf.removed) + 1;
      if (known?.addr === addr) return null;
      const peer: Peer = { raftId: id, nodeId, addr };
      return { kind: known === undefined ? "add-learner" : "update", id, context: encodePeer(peer) };
    });
    return id;
  };

  /**
   * Adds a node that asks to join. A node that is already a member may repeat the request only while its log is empty.
   * A voter that lost its disk has forgotten its votes and could vote twice in a term, so it must be removed and join
   * under a new id.
   */
  const joinMember = async (nodeId: string, addr: string): Promise<number> => {
    const raft = loop.node.status();
    if (raft.role !== "leader") throw loop.notLeader();
    const known = [...loop.peers.values()].find((p) => p.nodeId === nodeId);
    const progress = raft.progress.find((p) => p.id === known?.raftId);
    if (known !== undefined && !(progress?.learner === true && progress.match === 0)) {
      throw new TswarmError(
        "conflict",
        `node ${nodeId} is already manager ${known.raftId}, but its log is missing. ${REJOIN}`,
      );
    }
    return addMember(nodeId, addr);
  };

  const removeMember = (id: number): Promise<void> =>
    changeMembers(() => {
      const { conf } = loop.node.status();
      if (conf.removed.includes(id)) return null;
      const rest = conf.voters.filter((v) => v !== id);
      if (rest.length === conf.voters.length && !conf.learners.includes(id)) {
        throw new TswarmError("not_found", `no manager has the raft id ${id}`);
      }
      if (conf.voters.includes(id)) {
        if (rest.length === 0) throw new TswarmError("conflict", "the last manager can't be removed");
        const active = rest.filter(isActive).length;
        if (active < majority(rest.length)) {
          throw new TswarmError(
            "conflict",
            `without manager ${id}, only ${active} of ${rest.length} managers would be reachable, which is no majority`,
          );
        }
      }
      return { kind: "remove", id, context: new Uint8Array(0) };
    });

  /** Resolves with true when `wanted` holds for the status, or with false after `ms`. */
  const waitForStatus = (wanted: (status: LogStatus) => boolean, ms: number): Promise<boolean> =>
    new Promise((resolve) => {
      const end = (result: boolean) => {
        listeners.delete(check);
        cancel();
        resolve(result);
      };
      const check = (now: LogStatus) => {
        if (wanted(now)) end(true);
      };
      const cancel = clock.after(ms, () => end(false));
      listeners.add(check);
      check(status());
    });

  const transferLeadership = async (to?: number): Promise<void> => {
    const raft = loop.node.status();
    if (raft.role !== "leader") throw loop.notLeader();
    const best = raft.progress
      .filter((p) => p.id !== raftId && !p.learner && isActive(p.id))
      .sort((a, b) => b.match - a.match)[0];
    const target = to ?? best?.id;
    if (target === raftId) return;
    if (target === undefined || !raft.progress.some((p) => p.id === target && !p.learner)) {
      throw new TswarmError("unavailable", "no other manager can take over leadership now");
    }
    loop.node.transferLeadership(target);
    loop.schedule();
    const done = await waitForStatus(
      (now) => now.leaderId !== raftId && now.leaderId !== 0,
      electionTicks * 2 * tickMs,
    );
    if (!done) throw new TswarmError("unavailable", `manager ${target} did not take over leadership in time`);
  };

  const host: TransportHost = {
    raftId,
    clusterId,
    receive: (messages) => {
      if (messages[0] !== undefined) heard.set(messages[0].from, clock.now());
      loop.receive(messages);
    },
    beginSnapshot: (id) => loop.beginSnapshot(id),
    unreachable: (id) => loop.reportUnreachable(id),
    introduce: (peer) => loop.introduce(peer),
    peerConnected: (id) => loop.peerConnected(id),
    peerLost: (id) => loop.peerLost(id),
    isRemoved: (id) => loop.node.summary().conf.removed.includes(id),
    removedByOthers: () => {
      removed = true;
      options.onRemoved?.();
    },
    peers: () => [...loop.peers.values()],
    addMember: joinMember,
  };

  const stop = async (): Promise<void> => {
    if (loop.stopped !== null) return;
    if (loop.node.status().role === "leader" && loop.node.status().conf.voters.length > 1) {
      await transferLeadership().catch((error) => logger.warn("stopping without transferring leadership", { error }));
    }
    loop.halt(new TswarmError("unavailable", "this manager is stopping"));
    await files.wal.close();
    files.unlock();
  };

  await loop.start(options.transport(host));
  return {
    host,
    propose: (data) => loop.propose(data),
    readBarrier: () => loop.readBarrier(),
    status,
    health,
    onStatus: (listener) => {
      listeners.add(listener);
      listener(status());
      return () => listeners.delete(listener);
    },
    addMember,
    removeMember,
    transferLeadership,
    stop,
    abandon: () => {
      loop.halt(new TswarmError("unavailable", "this manager was stopped"));
      files.wal.abandon();
      files.unlock();
    },
  };
};
