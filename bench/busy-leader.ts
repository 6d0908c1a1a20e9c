// Counts the elections that a busy leader causes, with raft and with the log in etcd. The event loop of whichever member
// leads is blocked again and again, and no member is lost.
// Usage, as root: node bench/busy-leader.ts
import { join } from "node:path";
import { etcdProgram, TestEtcd } from "#control-plane/store/log/etcd/testing/etcd-server.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { leaderOf, MEMBERS, type PutMember, startMember } from "./measure/put-cluster.ts";
import { enterOwnNamespace, inSandbox } from "./measure/sandbox.ts";

/** Each burst is a list of consecutive turns of the event loop, in ms. */
type Load = { readonly name: string; readonly nodes: number; readonly bursts: readonly number[][] };

const LOADS: readonly Load[] = [
  {
    name: "turns that grow from 0.2 to 1.4 s",
    nodes: 3,
    bursts: [200, 300, 400, 600, 800, 1000, 1400].map((ms) => [ms]),
  },
  { name: "12 turns of 0.4 s in a row", nodes: 3, bursts: [Array(12).fill(400)] },
  { name: "one turn of 1.2 s", nodes: 3, bursts: [[1200]] },
  { name: "8 turns of 1 s in a row, 2,000 nodes", nodes: 2000, bursts: [Array(8).fill(1000)] },
];
const REST_MS = 700;

const countElections = async (members: readonly PutMember[], { nodes, bursts }: Load): Promise<number> => {
  for (const member of members) await member.status({ nodes });
  const terms = new Set<number>();
  const findLeader = async (): Promise<PutMember> => {
    await sleep(REST_MS);
    const leader = await leaderOf(members);
    terms.add((await leader.status()).term);
    return leader;
  };
  for (const turns of bursts) await (await findLeader()).status({ turns });
  await findLeader();
  return terms.size - 1;
};

// Downloads etcd, which the namespace can't.
etcdProgram("etcd");
etcdProgram("etcdctl");
enterOwnNamespace();
await inSandbox(async ({ dir, children }) => {
  const etcd = await new TestEtcd({ members: 3, parent: dir }).start();
  children.push(...etcd.processes);
  let base = 2100;
  for (const log of ["raft", "etcd"])
    for (const load of LOADS) {
      base += 20;
      const datastore = log === "etcd" ? { ...etcd.datastore(), prefix: `/busy-${base}` } : undefined;
      const members: PutMember[] = [];
      for (const id of MEMBERS) members.push(await startMember(id, join(dir, String(base)), base, datastore));
      children.push(...members.map(({ child }) => child));
      console.log(`${log}, ${load.name}: ${await countElections(members, load)} elections`);
      for (const { child } of members) child.kill("SIGKILL");
    }
});
