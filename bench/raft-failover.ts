// Measures how long a raft group with the managers' settings accepts no writes after the loss of its leader. The leader
// is killed (SIGKILL), suspended (SIGSTOP) or shut down (SIGTERM), in which case it transfers the leadership first.
// There is no other load. Members wait longer for a silent leader for 30 s after an election.
// Usage, as root: node bench/raft-failover.ts [runs of each kind = 10] [seconds before each SIGSTOP = 0]
import { isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { printFigures } from "./measure/figures.ts";
import { openPutClient, type PutClient } from "./measure/put-client.ts";
import { http2Port, leaderOf, MEMBERS, type PutMember, startMember } from "./measure/put-cluster.ts";
import { enterOwnNamespace, inSandbox } from "./measure/sandbox.ts";

const BASE = 2100;
const RETRY_MS = 5;

/** Waits until all members follow one leader and have applied its log. Returns the leader. */
const waitUntilSynced = async (members: readonly PutMember[]): Promise<PutMember> => {
  for (;;) {
    const leader = await leaderOf(members);
    const all = await Promise.all(members.map((m) => m.status()));
    const { applied } = await leader.status();
    if (all.every((s) => s.leaderId === leader.raftId && s.applied >= applied)) return leader;
    await sleep(50);
  }
};

/** Tries the clients in turn until a write succeeds. */
const firstWrite = async (clients: readonly PutClient[]): Promise<void> => {
  for (let i = 0; ; i++) {
    const accepted = await clients[i % clients.length]!.put(i).then(
      () => true,
      () => false,
    );
    if (accepted) return;
    await sleep(RETRY_MS / clients.length);
  }
};

const times = parseCount("runs", process.argv[2] ?? "10");
const quietMs = parseCount("seconds", process.argv[3] ?? "0", 0) * 1_000;

enterOwnNamespace();
await inSandbox(async ({ dir, children }) => {
  const start = async (raftId: number): Promise<PutMember> => {
    const member = await startMember(raftId, dir, BASE);
    children.push(member.child);
    return member;
  };
  let members = await Promise.all(MEMBERS.map(start));
  for (const signal of ["SIGKILL", "SIGSTOP", "SIGTERM"] as const) {
    const took: number[] = [];
    for (let i = 0; i < times; i++) {
      const leader = await waitUntilSynced(members);
      if (signal === "SIGSTOP") await sleep(quietMs);
      // Vary the moment between two heartbeats.
      await sleep(500 + Math.random() * 200);
      const others = members.filter((m) => m !== leader);
      const clients = await Promise.all(others.map((m) => openPutClient(http2Port(BASE, m.raftId))));
      const at = performance.now();
      leader.child.kill(signal);
      await firstWrite(clients);
      took.push(performance.now() - at);
      for (const client of clients) client.close();
      if (signal === "SIGSTOP") leader.child.kill("SIGCONT");
      else {
        while (isAlive(leader.child.pid!)) await sleep(10);
        members = [...others, await start(leader.raftId)];
      }
    }
    printFigures(`${signal} of the leader → first write`, took, "ms", 0);
  }
});
