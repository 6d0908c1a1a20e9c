// Prints what the processes of a cluster need for each step of a benchmark.
import { readFileSync } from "node:fs";
import { loadavg } from "node:os";
import type { QuorumDefinition } from "#proto/gen/quorum.ts";
import type { RpcClient } from "#proto/rpc/client.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { findEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { cpuMicros } from "../put-cluster.ts";

const LEADER_MS = 30_000;
const COLUMNS = [
  "s",
  "CPU s: leader",
  "followers",
  "etcd",
  "agents",
  "real agents",
  "MiB: leader",
  "followers",
  "etcd",
  "term",
  "load",
];

const formatRow = (what: string, cells: readonly string[]): string =>
  [what.padEnd(22), ...cells.map((cell, i) => cell.padStart(Math.max(6, COLUMNS[i]!.length + 1)))].join(" ");

export const memoryMibOf = (pid: number): number =>
  Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]) / 1024;

const total = (pids: readonly number[], value: (pid: number) => number): number =>
  pids.reduce((sum, pid) => sum + value(pid), 0);

export type Meter = {
  leaderPid(): Promise<number>;
  /** Prints a row, with sums for followers and for etcd. The leader is the manager that leads at the end. */
  measure(what: string, run: () => Promise<unknown>): Promise<void>;
  /** Prints the size of a backup, and that of etcd's largest database. */
  printSizes(): Promise<void>;
};

/** Prints the head of the table. All nodes must be managers. */
export const startMeter = (
  cluster: TestCluster,
  quorum: RpcClient<QuorumDefinition>,
  agentPids: () => readonly number[],
  printLine: (line: string) => void,
): Meter => {
  const printRow = (what: string, cells: readonly string[]): void => printLine(formatRow(what, cells));
  const etcd = findEtcd(cluster);
  const etcdPids = etcd?.members.map(({ name }) => etcd.pid(name)) ?? [];
  const managerPids = (): number[] =>
    cluster.layout.nodes.map(({ name }) => cluster.managerPid(name)).filter((pid) => pid !== 0);
  const realAgentPids = cluster.layout.nodes.map(({ name }) => cluster.agentPid(name));
  const cpuTimes = (): Map<number, number> =>
    new Map(
      [...managerPids(), ...etcdPids, ...agentPids(), ...realAgentPids].map((pid) => [pid, cpuMicros(pid) / 1e6]),
    );

  const findLeader = async (): Promise<{ pid: number; term: number }> => {
    let cause: unknown;
    for (const deadline = Date.now() + LEADER_MS; Date.now() < deadline; await sleep(200)) {
      try {
        const { members, term } = await quorum.status({});
        const name = members.find(({ leader }) => leader)?.name;
        const pid = name ? cluster.managerPid(name) : 0;
        if (pid !== 0) return { pid, term };
      } catch (error) {
        cause = error;
      }
    }
    throw new Error("the managers have no leader", { cause });
  };

  printRow("", COLUMNS);
  return {
    leaderPid: async () => (await findLeader()).pid,
    async measure(what, run) {
      const [began, before] = [performance.now(), cpuTimes()];
      await run();
      const [ended, after] = [performance.now(), cpuTimes()];
      const used = (pid: number): number => (after.get(pid) ?? 0) - (before.get(pid) ?? 0);
      const leader = await findLeader();
      const groups = [[leader.pid], managerPids().filter((pid) => pid !== leader.pid), etcdPids];
      printRow(what, [
        ((ended - began) / 1000).toFixed(1),
        ...[...groups, agentPids(), realAgentPids].map((pids) => total(pids, used).toFixed(2)),
        ...groups.map((pids) => total(pids, memoryMibOf).toFixed(0)),
        String(leader.term),
        loadavg()[0]!.toFixed(1),
      ]);
    },
    async printSizes() {
      const print = (what: string, bytes: number): void => printRow(what, [`${(bytes / 2 ** 20).toFixed(1)} MiB`]);
      let backupBytes = 0;
      for await (const { data } of quorum.backup({ key: "" })) backupBytes += data.length;
      print("backup of the state", backupBytes);
      const { datastore } = await quorum.status({});
      if (datastore) print("etcd's database", Math.max(...datastore.members.map(({ dbBytes }) => dbBytes)));
    },
  };
};
