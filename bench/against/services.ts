// Figures of new services, as in bench/services.ts.
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { cpuSeconds } from "../measure/cluster.ts";
import { type NextStarts, watchContainerStarts } from "../measure/container-starts.ts";
import { MANAGERS } from "../measure/engine-nodes.ts";
import { createOverlay, runService, untilRemoved } from "../measure/engine-services.ts";
import { secondsSince } from "../measure/timing.ts";
import { type Managers, withManagers } from "./clusters.ts";
import { type Both, type Figure, type Group, inTurns, type Side, withBoth } from "./group.ts";

const CREATE_20: Figure = { title: "create 20 replicas", unit: "s" };
const CREATE_50: Figure = { title: "create 50 replicas", unit: "s" };
const CPU: Figure = { title: "CPU time of all nodes for each of 20 replicas", unit: "ms" };
/** The kernel removes the namespaces of containers in the background, which would slow the other build. */
const CLEANUP_MS = 200;

type Runner = Managers & { readonly network: string; readonly nextStarts: NextStarts };

/** Returns what the start of a service took, and removes it. */
const runAndRemove = async (runner: Runner, replicas: number): Promise<{ seconds: number; cpu: number }> => {
  const { hosts, manager, network, nextStarts } = runner;
  const [began, cpuBefore] = [performance.now(), cpuSeconds(hosts)];
  const id = await runService(manager, network, replicas, nextStarts(replicas));
  const cost = { seconds: secondsSince(began), cpu: cpuSeconds(hosts) - cpuBefore };
  await manager.delete(`/services/${id}`);
  await untilRemoved(hosts, 0);
  await sleep(CLEANUP_MS);
  return cost;
};

const withRunner = (side: Side, use: (runner: Runner) => Promise<void>): Promise<void> =>
  withManagers(side, async (managers) => {
    const network = await createOverlay(managers.manager, "bench");
    const runner = { ...managers, network, nextStarts: await watchContainerStarts(managers.hosts) };
    // The first container on a node has one-time costs.
    await runAndRemove(runner, MANAGERS);
    await use(runner);
  });

const measureTime = (runners: Both<Runner>, figure: Figure, replicas: number, rounds: number): Promise<void> =>
  inTurns(runners, rounds, async (runner) => runner.record(figure, (await runAndRemove(runner, replicas)).seconds));

/** Both run at once, because the same work needs more or less CPU time from second to second on shared cores. */
const measureCpu = async (runners: Both<Runner>, rounds: number): Promise<void> => {
  const measure = async (runner: Runner): Promise<void> =>
    runner.record(CPU, (1000 * (await runAndRemove(runner, 20)).cpu) / 20);
  for (let round = 0; round < rounds; round++) await Promise.all(runners.map(measure));
};

export const SERVICES: Group = {
  figures: [CREATE_20, CREATE_50, CPU],
  seconds: 450,
  measurePair: (sides) =>
    withBoth(sides, withRunner, async (runners) => {
      // This goes first, because it does not mind that the code is still being compiled.
      await measureCpu(runners, 5);
      await measureTime(runners, CREATE_20, 20, 3);
      await measureTime(runners, CREATE_50, 50, 2);
    }),
};
