// Starts the thread of a fuzz target, and ends it if the decoder hangs.
import { Worker } from "node:worker_threads";
import { MAX_INPUT, type Report } from "#test-cluster/faults/fuzz/feed.ts";
import type { Job, Progress } from "#test-cluster/faults/fuzz/worker.ts";

/** How long one input may compute, or wait for an event. Waiting for a free CPU counts as neither. */
const HANG_MS = 30_000;
const POLL_MS = 250;
const MEMORY_MIB = 512;

const processCpuMs = (): number => {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
};

/** Runs the job. A hang or a crash is a finding. Run one job at a time: the CPU time is that of the whole process. */
export const runWatched = (job: Job, hangMs: number = HANG_MS): Promise<Report> =>
  new Promise((resolve) => {
    const counters = new Int32Array(new SharedArrayBuffer(8));
    const bytes = new Uint8Array(new SharedArrayBuffer(MAX_INPUT));
    const worker = new Worker(new URL("worker.ts", import.meta.url), {
      workerData: { ...job, counters, bytes } satisfies Job & Progress,
      resourceLimits: { maxOldGenerationSizeMb: MEMORY_MIB },
    });
    let last = { inputs: 0, cpuMs: processCpuMs(), idleMs: 0 };
    let stuckMs = 0;
    const watch = setInterval(() => {
      const now = {
        inputs: counters[0]!,
        cpuMs: processCpuMs(),
        idleMs: worker.performance.eventLoopUtilization().idle,
      };
      // The cap keeps a pause of the whole process from counting.
      const spentMs = Math.min(now.cpuMs - last.cpuMs + now.idleMs - last.idleMs, POLL_MS);
      stuckMs = now.inputs === last.inputs ? stuckMs + spentMs : 0;
      last = now;
      if (stuckMs > (now.inputs === 0 ? HANG_MS : hangMs)) end("the decoder hangs");
    }, POLL_MS);
    const end = (what: string): void => {
      clearInterval(watch);
      void worker.terminate();
      const input = Buffer.from(bytes.subarray(0, counters[1])).toString("hex");
      resolve({ inputs: counters[0]!, refused: 0, finding: { input, what } });
    };
    worker.once("message", (report: Report) => {
      clearInterval(watch);
      resolve(report);
    });
    worker.once("error", (error) => end(`the thread crashed: ${(error as Error).stack}`));
    worker.once("exit", () => end("the decoder ended its thread"));
  });
