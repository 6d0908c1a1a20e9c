// Measures puts of 256 bytes by 1, 16, 64 and 256 clients. All systems write to a real disk, and none uses TLS:
// - raft: three members of the embedded log in three processes, behind a put service on node:http2 or on grpc-js
// - log in etcd: the same three processes and service, with three members of etcd. The CPU time is that of all six
// - etcd alone: three other members, whose leader gets the puts directly
// - floor: the lower bound of floor.ts
// The systems are measured alternately, so that other load on the machine affects all of them.
// Usage, as root: node bench/raft.ts [seconds per run = 2] [rounds = 5] [clients = 1,16,64,256]
import fs from "node:fs";
import path from "node:path";
import { etcdProgram, TestEtcd } from "#control-plane/store/log/etcd/testing/etcd-server.ts";
import { spread } from "./measure/figures.ts";
import { floorLoad, startFloor } from "./measure/floor.ts";
import { type Load, openPutClient } from "./measure/put-client.ts";
import {
  cpuMicros,
  grpcPort,
  http2Port,
  leaderOf,
  MEMBERS,
  type PutMember,
  startMember,
} from "./measure/put-cluster.ts";
import { enterOwnNamespace, inSandbox } from "./measure/sandbox.ts";

const OWN = 2100;
const IN_ETCD = 2200;
const FLOOR = 2300;
/** The time until V8 has compiled the hot paths: once with 64 clients, and again for each number of clients. */
const WARM_UP_SECONDS = { all: 6, each: 3 };

type System = {
  readonly name: string;
  readonly pids: readonly number[];
  load(clients: number, seconds: number): Promise<Load>;
};
type Result = Load & { readonly serverMicros: number; readonly othersCores: number };

/** The CPU time of the whole machine in µs: /proc/stat without idle and iowait (proc(5)). */
const machineMicros = (): number => {
  const [, ...fields] = fs.readFileSync("/proc/stat", "utf8").split("\n", 1)[0]!.split(/ +/);
  const [user, nice, system, , , irq, softirq] = fields.map(Number);
  return (user! + nice! + system! + irq! + softirq!) * 10_000;
};

const run = async (system: System, clients: number, seconds: number): Promise<Result> => {
  const used = () => system.pids.reduce((sum, pid) => sum + cpuMicros(pid), 0);
  const [before, machine] = [used(), machineMicros()];
  const load = await system.load(clients, seconds);
  const server = used() - before;
  const others = machineMicros() - machine - server - load.cpuMicros;
  return { ...load, serverMicros: server, othersCores: others / (seconds * 1e6) };
};

const row = (cells: readonly string[]): string =>
  cells.map((cell, i) => (i === 0 ? cell.padEnd(22) : cell.padStart([0, 7, 24, 9, 9, 11, 12, 9][i]!))).join(" ");

const report = (name: string, clients: number, results: readonly Result[]): void => {
  const of = (value: (r: Result) => number) => spread(results.map(value));
  const rate = of((r) => r.perSecond);
  console.log(
    row([
      name,
      String(clients),
      [rate.min, rate.median, rate.max].map((v) => v.toFixed(0)).join(" / "),
      of((r) => r.p50).median.toFixed(2),
      of((r) => r.p99).median.toFixed(1),
      of((r) => r.cpuMicros / r.count).median.toFixed(0),
      of((r) => r.serverMicros / r.count).median.toFixed(0),
      of((r) => r.othersCores).median.toFixed(2),
    ]),
  );
};

const leaderPortOf = async ({ endpoints }: TestEtcd): Promise<number> => {
  for (const endpoint of endpoints) {
    const url = new URL(`http://${endpoint}/metrics`);
    if (/^etcd_server_is_leader 1$/m.test(await (await fetch(url)).text())) return Number(url.port);
  }
  throw new Error("etcd has no leader");
};

// These may have to be downloaded, which is impossible in the namespace.
etcdProgram("etcd");
etcdProgram("etcdctl");
enterOwnNamespace();
await inSandbox(async ({ dir, children }) => {
  const [seconds, rounds] = [Number(process.argv[2] ?? 2), Number(process.argv[3] ?? 5)];
  const counts = (process.argv[4] ?? "1,16,64,256").split(",").map(Number);
  const members = await Promise.all(MEMBERS.map((id) => startMember(id, dir, OWN)));
  children.push(...members.map((m) => m.child));
  const leader = await leaderOf(members);
  const { term } = await leader.status();
  const pids = children.map((c) => c.pid!);
  const own = await openPutClient(http2Port(OWN, leader.raftId));
  const ownGrpc = await openPutClient(grpcPort(OWN, leader.raftId));
  const systems: System[] = [
    { name: "raft", pids, load: own.load },
    { name: "raft (grpc-js edge)", pids, load: ownGrpc.load },
  ];
  const startEtcd = async (): Promise<TestEtcd> => {
    const etcd = await new TestEtcd({ members: MEMBERS.length, parent: dir }).start();
    children.push(...etcd.processes);
    return etcd;
  };
  const [store, alone] = [await startEtcd(), await startEtcd()];
  const datastore = store.datastore();
  const inEtcd: PutMember[] = [];
  for (const id of MEMBERS) inEtcd.push(await startMember(id, dir, IN_ETCD, datastore));
  children.push(...inEtcd.map((m) => m.child));
  systems.push(
    {
      name: "log in etcd",
      pids: [...inEtcd.map((m) => m.child), ...store.processes].map((c) => c.pid!),
      load: (await openPutClient(http2Port(IN_ETCD, (await leaderOf(inEtcd)).raftId))).load,
    },
    {
      name: "etcd alone",
      pids: alone.processes.map((c) => c.pid!),
      load: (await openPutClient(await leaderPortOf(alone))).load,
    },
  );
  const floor = await startFloor(path.join(dir, "floor"), FLOOR);
  children.push(floor);
  systems.push({ name: "floor", pids: [floor.pid!], load: (c, s) => floorLoad(FLOOR, c, s) });

  for (const system of systems) await run(system, 64, WARM_UP_SECONDS.all);
  const p50 = "p50 ms";
  console.log(
    row(["", "clients", "puts/s min/median/max", p50, "p99 ms", "client µs", "members µs", "others"]),
    " (CPU µs per put; cores used by other processes)",
  );
  for (const clients of counts) {
    const results = systems.map((): Result[] => []);
    for (const system of systems) await run(system, clients, WARM_UP_SECONDS.each);
    for (let round = 0; round < rounds; round++)
      for (let i = 0; i < systems.length; i++) {
        const turn = (i + round) % systems.length;
        results[turn]!.push(await run(systems[turn]!, clients, seconds));
      }
    for (const [i, { name }] of systems.entries()) report(name, clients, results[i]!);
    const rate = (i: number) => spread(results[i]!.map((r) => r.perSecond)).median;
    const latency = (i: number) => spread(results[i]!.map((r) => r.p50)).median;
    const last = systems.length - 1;
    const ratios = [2, 3].map((i) => `${(rate(0) / rate(i)).toFixed(2)} × ${systems[i]!.name}`).join(", ");
    const floors = `${(rate(0) / rate(last)).toFixed(3)} × the floor's puts, ${(latency(0) / latency(last)).toFixed(1)} × its latency`;
    console.log(`${"".padEnd(22)} ${String(clients).padStart(7)} raft: ${ratios}, ${floors}`);
  }
  const after = await Promise.all(members.map((m) => m.status()));
  console.log(`elections of raft under load: ${Math.max(...after.map((s) => s.term)) - term}`);
});
