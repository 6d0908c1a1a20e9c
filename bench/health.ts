// Measures the CPU time of a health check: the agent's own, and that of all processes that it starts. The program is
// `true`, because its own work is not the subject. For comparison: the same program with `exec`, and without a container.
// Usage, as root: node bench/health.ts [runs = 300]
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { spawn } from "#base/linux/spawn.ts";
import { openRuntime } from "#node-agent/containers/runtime/crun-runtime.ts";
import { idleContainer } from "#node-agent/containers/runtime/testing/idle-container.ts";
import { makeRootfs } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { cpuMs } from "./measure/cpu.ts";
import { printFigures, spread } from "./measure/figures.ts";

const ROUNDS = 5;
const runs = Number(process.argv[2] ?? 300);

const ENTERED = "TSWARM_BENCH_MOUNTS";
if (process.env[ENTERED] === undefined) {
  const launcher = resolve(import.meta.dirname, "../bin/tswarm-private-mounts");
  process.execve!(launcher, [launcher, process.execPath, ...process.argv.slice(1)], { ...process.env, [ENTERED]: "1" });
}

/** @param end ends and reaps all processes, because only then their CPU time counts */
const measure = async (run: () => Promise<unknown>, end: () => Promise<void>): Promise<number> => {
  const before = cpuMs();
  for (let i = 0; i < runs; i++) await run();
  await end();
  return (cpuMs() - before) / runs;
};

const dir = mkdtempSync(join(tmpdir(), "tswarm-health-"));
const rootfs = makeRootfs(join(dir, "rootfs"));
mkdirSync(join(dir, "state"));
const runtime = await openRuntime({
  stateDir: join(dir, "state"),
  execDir: join(dir, "exec"),
  exitDir: join(dir, "exit"),
  cgroupParent: "tswarm-health",
});
const id = "checked";
try {
  await runtime.create(idleContainer(id, rootfs));
  await runtime.start(id);
  const probe = runtime.probe(id, ["true"]);
  const kinds = {
    "without a container": () => spawn([join(rootfs, "bin/true")], ["null", "null", "null"], []).exit,
    probe: () => probe.run(10_000),
    exec: async () => {
      const { stdout, stderr, exit } = await runtime.exec(id, { args: ["true"] });
      stdout.resume();
      stderr.resume();
      await exit;
    },
  };
  const endProbe = async () => {
    probe.close();
    while ((await runtime.pids(id)).length > 1) await sleep(10);
    // The agent reaps the process when it notices its end.
    await sleep(50);
  };
  const costs = new Map(Object.keys(kinds).map((kind): [string, number[]] => [kind, []]));
  for (let round = 0; round < ROUNDS; round++)
    for (const [kind, run] of Object.entries(kinds)) costs.get(kind)!.push(await measure(run, endProbe));
  for (const [kind, values] of costs) printFigures(kind, values, "ms of CPU time", 2);
  const cost = spread(costs.get("probe")!).median;
  console.log(`exec: ${(spread(costs.get("exec")!).median / cost).toFixed(1)} × the CPU time of a probe`);
  console.log(`1,000 containers with a check every 10 s: ${(cost * 10).toFixed(0)} % of one core`);
} finally {
  await runtime.teardown();
  rmSync(dir, { recursive: true, force: true });
}
