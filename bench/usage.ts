// Measures the CPU time of an idle agent with many containers. Most of it goes into the samples of the usage history.
//
// Usage, as root: node bench/usage.ts [containers = 500]
import { readFileSync } from "node:fs";
import { untilNextMultiple } from "#base/next-multiple.ts";
import { SAMPLE_INTERVAL_MS } from "#proto/model/usage-history.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { withCluster } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";
import { createOverlay, idleService, isRunning, watchTasks } from "./measure/tasks.ts";

const CONTAINERS = Number(process.argv[2] ?? 500);
const ROUNDS = 9;
const SETTLE_MS = 20_000;
/** A sample is complete after this time. */
const SAMPLE_MS = 3_000;
const MS_PER_TICK = 10;

/** Of all threads of the process, in the kernel and outside of it. */
const cpuMs = (pid: number): number => {
  const fields = readFileSync(`/proc/${pid}/stat`, "latin1").split(") ")[1]!.split(" ");
  return (Number(fields[11]) + Number(fields[12])) * MS_PER_TICK;
};

await withCluster(1, async (cluster, control) => {
  const watch = await watchTasks(control);
  const network = await createOverlay(control, "bench");
  const { service } = await control.createService({ spec: idleService("bench", network, CONTAINERS) });
  await watch.until("all running", (tasks) => tasks.filter(isRunning).length === CONTAINERS, service!.id);
  watch.close();
  await sleep(SETTLE_MS);
  const pid = cluster.agentPid("node1");
  const untilSample = (): Promise<void> => sleep(untilNextMultiple(Date.now() + 100, SAMPLE_INTERVAL_MS));
  const [sampling, all]: [number[], number[]] = [[], []];
  await untilSample();
  while (all.length < ROUNDS) {
    const before = cpuMs(pid);
    await sleep(SAMPLE_MS);
    sampling.push(cpuMs(pid) - before);
    await untilSample();
    all.push(((cpuMs(pid) - before) / SAMPLE_INTERVAL_MS) * 100);
  }
  printFigures(`CPU time in the ${SAMPLE_MS / 1_000} s of a sample`, sampling, "ms");
  printFigures("the agent in all", all, "% of a core");
});
