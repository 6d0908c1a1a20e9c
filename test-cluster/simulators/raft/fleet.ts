// Runs seeds in several worker processes.
import { type ChildProcess, fork } from "node:child_process";
import path from "node:path";
import {
  addTotals,
  emptyTotals,
  type Failure,
  type Outcome,
  type SeedBatch,
  type Totals,
} from "#test-cluster/simulators/raft/run-seeds.ts";

const WORKER = path.join(import.meta.dirname, "worker.ts");
const CHUNK = 20;
/** Most objects of a run are short-lived. A larger young generation saves time in garbage collection. */
const NODE_FLAGS = ["--max-semi-space-size=64"];

const runBatch = (worker: ChildProcess, order: SeedBatch): Promise<Outcome> =>
  new Promise((resolve, reject) => {
    const ended = (code: number | null) => reject(new Error(`simulator process exited with code ${code}`));
    worker.once("exit", ended);
    worker.once("message", (outcome: Outcome) => {
      worker.off("exit", ended);
      resolve(outcome);
    });
    worker.send(order);
  });

export type FleetOptions = SeedBatch & {
  readonly jobs: number;
  /** Stops after this many ms of real time, if that is earlier. */
  readonly forMs?: number;
};

/** Runs seeds until one fails. If several fail at about the same time, the lowest one is reported. */
export const runFleet = async ({ jobs, forMs, ...order }: FleetOptions): Promise<Outcome> => {
  const end = Date.now() + (forMs ?? Number.POSITIVE_INFINITY);
  const last = order.first + order.count;
  let next = order.first;
  let totals: Totals = emptyTotals;
  const failures: Failure[] = [];
  const serve = async () => {
    const worker = fork(WORKER, { execArgv: NODE_FLAGS, stdio: ["ignore", "inherit", "inherit", "ipc"] });
    try {
      while (next < last && failures.length === 0 && Date.now() < end) {
        const first = next;
        const count = Math.min(CHUNK, Math.ceil(order.count / jobs), last - first);
        next += count;
        const outcome = await runBatch(worker, { ...order, first, count });
        totals = addTotals(totals, outcome.totals);
        if (outcome.failure !== null) failures.push(outcome.failure);
      }
    } finally {
      if (worker.connected) worker.disconnect();
    }
  };
  await Promise.all(Array.from({ length: jobs }, serve));
  if (totals.seeds === 0) throw new Error("no seed was run");
  failures.sort((a, b) => a.seed - b.seed);
  return { totals, failure: failures[0] ?? null };
};
