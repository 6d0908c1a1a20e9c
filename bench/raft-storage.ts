// Measures the storage of a single member with the control plane's real state: writing a snapshot of 100 MB during
// other writes, restoring it, and replaying a log.
// Usage: node bench/raft-storage.ts [MB of state = 100] [entries to replay = 100000] [runs = 3]
import fs from "node:fs";
import path from "node:path";
import { type Logger, silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { createState } from "#control-plane/state/state.ts";
import { openRaftLog, type RaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import { createReplicatedState, type ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Task } from "#proto/gen/types.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { printFigures } from "./measure/figures.ts";
import { benchKeys } from "./measure/keys.ts";
import { inSandbox } from "./measure/sandbox.ts";

const MEGABYTES = Number(process.argv[2] ?? 100);
const ENTRIES = Number(process.argv[3] ?? 100_000);
const RUNS = Number(process.argv[4] ?? 3);
/** The approximate size of a task that `fill` writes. */
const TASK_BYTES = 1_000;
const TASKS_PER_COMMAND = 100;
const NEVER = Number.MAX_SAFE_INTEGER;
/** The managers' heartbeat interval. Nothing should block the event loop for longer. */
const HEARTBEAT_MS = 100;

type Opened = { readonly log: RaftLog; readonly replicated: ReplicatedState };

const open = async (dir: string, snapshotEvery: number, logger: Logger = silentLogger): Promise<Opened> => {
  const replicated = createReplicatedState(createState(), realClock, systemRandom);
  const log = await openRaftLog({
    dir,
    raftId: 1,
    clusterId: "bench",
    initialMembers: { kind: "bootstrap", members: [{ raftId: 1, nodeId: "n1", addr: "127.0.0.1:1" }] },
    stateMachine: replicated.machine,
    transport: () => ({
      send: () => {},
      sendSnapshot: async () => {},
      setPeers: () => {},
      close: () => {},
      peerConnected: () => {},
    }),
    keys: benchKeys(),
    clock: realClock,
    random: systemRandom,
    logger,
    snapshotEvery,
    onFatal: (error) => {
      throw error;
    },
  });
  replicated.attach(log);
  while (!log.status().isLeader) await sleep(1);
  await log.readBarrier();
  return { log, replicated };
};

const task = (id: string): Task =>
  Task.fromPartial({
    id,
    serviceId: `service${Number(id) % 1000}`,
    spec: { container: { env: { FILL: "x".repeat(TASK_BYTES - 100) } } },
  });

const fill = async ({ replicated }: Opened, tasks: number): Promise<void> => {
  for (let i = 0; i < tasks; i += TASKS_PER_COMMAND)
    await replicated.write((tx) => {
      for (let j = i; j < i + TASKS_PER_COMMAND; j++) tx.put("task", task(String(j)));
    });
};

/** Measures the longest time for which the event loop was blocked. `reset` returns it and starts again. */
const watchEventLoop = () => {
  let last = performance.now();
  let longest = 0;
  const timer = setInterval(() => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
  }, 1);
  return {
    reset: () => {
      const result = longest;
      longest = 0;
      return result;
    },
    stop: () => clearInterval(timer),
  };
};

/** Writes a log with `commands` small writes, and ends without a snapshot, like after a crash. */
const writeLongLog = async (dir: string, commands: number): Promise<void> => {
  const { log, replicated } = await open(dir, NEVER);
  const AT_ONCE = 256;
  const writer = async (_: unknown, first: number) => {
    for (let i = first; i < commands; i += AT_ONCE)
      await replicated.write((tx) =>
        tx.put("task", Task.fromPartial({ id: String(i), serviceId: `service${i % 1000}` })),
      );
  };
  await Promise.all(Array.from({ length: AT_ONCE }, writer));
  log.abandon();
};

/** Measures several snapshots. Each one begins with the first write after the last one has ended. */
const measureSnapshots = async (dir: string): Promise<void> => {
  const ended: number[] = [];
  const info = (message: string): void => {
    if (message === "wrote a snapshot") ended.push(performance.now());
  };
  const { log, replicated } = await open(dir, 1, { ...silentLogger, info });
  const loop = watchEventLoop();
  const [took, held, slowest] = [[] as number[], [] as number[], [] as number[]];
  for (let seen = 0, slow = 0, i = 0; seen <= RUNS; i++) {
    const at = performance.now();
    await replicated.write((tx) => tx.put("task", { ...tx.get("task", "0")!, slot: i }));
    slow = Math.max(slow, performance.now() - at);
    if (ended.length === seen) continue;
    seen = ended.length;
    const longest = loop.reset();
    if (seen > 1) {
      took.push(ended[seen - 1]! - ended[seen - 2]!);
      held.push(longest);
      slowest.push(slow);
    }
    slow = 0;
  }
  loop.stop();
  await log.stop();
  const name = fs.readdirSync(path.join(dir, "snap")).findLast((file) => file.endsWith(".snap"))!;
  const size = fs.statSync(path.join(dir, "snap", name)).size / 1e6;
  printFigures(`snapshot of ${size.toFixed(0)} MB`, took, "ms", 0);
  printFigures(`  event loop blocked (heartbeat: ${HEARTBEAT_MS} ms)`, held, "ms", 0);
  printFigures("  slowest write during the snapshot", slowest, "ms", 0);
};

const measureStart = async (dir: string): Promise<number> => {
  const at = performance.now();
  const { log } = await open(dir, NEVER);
  const took = performance.now() - at;
  log.abandon();
  return took;
};

await inSandbox(async ({ dir }) => {
  const [large, long] = [path.join(dir, "large"), path.join(dir, "long")];
  const filled = await open(large, NEVER);
  await fill(filled, Math.ceil((MEGABYTES * 1e6) / TASK_BYTES / TASKS_PER_COMMAND) * TASKS_PER_COMMAND);
  await filled.log.stop();
  await measureSnapshots(large);
  const [restores, replays] = [[] as number[], [] as number[]];
  for (let i = 0; i < RUNS; i++) restores.push(await measureStart(large));
  printFigures("start with that snapshot", restores, "ms", 0);
  await writeLongLog(long, ENTRIES);
  for (let i = 0; i < RUNS; i++) replays.push(ENTRIES / ((await measureStart(long)) / 1000));
  printFigures(`log replay, ${ENTRIES} entries`, replays, "entries/s", 0);
});
