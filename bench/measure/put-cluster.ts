// Starts three members of a log with a put service, each in its own process on the loopback interface.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

export const MEMBERS = [1, 2, 3] as const;
export const grpcPort = (base: number, raftId: number): number => base + raftId;
export const http2Port = (base: number, raftId: number): number => base + 10 + raftId;
export const benchPeers = (base: number): Peer[] =>
  MEMBERS.map((raftId) => ({ raftId, nodeId: `n${raftId}`, addr: `127.0.0.1:${grpcPort(base, raftId)}` }));

export type MemberStatus = {
  readonly isLeader: boolean;
  readonly term: number;
  readonly leaderId: number;
  readonly applied: number;
};

/** The CPU time of a process with all its threads in µs. /proc/pid/stat has utime and stime in 1/100 s (proc(5)). */
export const cpuMicros = (pid: number): number => {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10_000;
};

/** What a member does before it reports its status. */
export type MemberOrder = {
  /** The size of the cluster that the member should assume. */
  readonly nodes?: number;
  /** Blocks consecutive turns of its event loop for these times, in ms. */
  readonly turns?: readonly number[];
};

export type PutMember = {
  readonly raftId: number;
  readonly child: ChildProcess;
  status(order?: MemberOrder): Promise<MemberStatus>;
};

/**
 * Starts a member and resolves when it accepts requests. Uses an existing data directory below `root` if there is one.
 * With `datastore`, the log is in etcd.
 */
export const startMember = async (
  raftId: number,
  root: string,
  base: number,
  datastore?: Datastore,
): Promise<PutMember> => {
  const args = [String(raftId), root, String(base), datastore ? JSON.stringify(datastore) : ""];
  const child = fork(join(import.meta.dirname, "put-member.ts"), args);
  await Promise.race([
    once(child, "message"),
    once(child, "exit").then(([code]) => Promise.reject(new Error(`member ${raftId} ended (${code})`))),
  ]);
  return {
    raftId,
    child,
    status: async (order = {}) => {
      child.send(order);
      return (await once(child, "message"))[0];
    },
  };
};

/** Waits until one of the members is the leader. */
export const leaderOf = async (members: readonly PutMember[]): Promise<PutMember> => {
  for (;;) {
    for (const member of members) if ((await member.status()).isLeader) return member;
    await sleep(20);
  }
};
