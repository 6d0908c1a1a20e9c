// Runs a command or tests in a new virtual machine, and passes on the output and the exit code:
//   node test-cluster/harness/machines/main.ts run ip -d link
//   node test-cluster/harness/machines/main.ts test node-agent/containers/runtime/*.test.ts
// Tests in test-cluster/ run on this host instead, and start clusters of virtual machines.
import { spawn } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { createCluster, findCluster, ROOT, scaleTimeout } from "#test-cluster/harness/namespaces/cluster.ts";
import { layout } from "#test-cluster/harness/namespaces/layout.ts";
import { isAlive } from "#test-cluster/harness/namespaces/system.ts";
import { runBatch } from "#test-cluster/harness/runner/run-batch.ts";

const PREFIX = "vm-";
const MOCHA = [
  "node_modules/.bin/node",
  "node_modules/mocha/bin/mocha.js",
  "--reporter",
  "spec",
  "--forbid-only",
  "--forbid-pending",
];

const run = async (words: readonly string[]): Promise<number> => {
  const [program, ...args] = words;
  const child = spawn(program!, args, { stdio: ["ignore", "inherit", "inherit"], cwd: ROOT });
  return new Promise((done, reject) => {
    child.once("error", reject);
    child.once("exit", (code) => done(code ?? 1));
  });
};

/** Removes the machines of processes like this one that were killed. */
const removeAbandoned = async (): Promise<void> => {
  const folder = dirname(layout(PREFIX, 1, 0).dir);
  for (const name of existsSync(folder) ? readdirSync(folder) : [])
    if (name.startsWith(PREFIX) && !isAlive(Number(name.slice(PREFIX.length)))) await findCluster(name)?.down();
};

const runInMachine = async (...words: string[]): Promise<number> => {
  const name = `${PREFIX}${process.pid}`;
  const down = async () => findCluster(name)?.down();
  for (const signal of ["SIGINT", "SIGTERM"] as const)
    process.once(signal, () => void down().finally(() => process.exit(1)));
  try {
    const machine = await createCluster({ name, number: 1, nodes: 1 });
    return await run(machine.command("node1", "sh", "-c", 'cd "$0" && exec "$@"', ROOT, ...words));
  } finally {
    await down();
  }
};

/** The runner removes the machines also after an interruption. */
const testOnHost = async (files: readonly string[]): Promise<number> => {
  const interruption = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) process.once(name, () => interruption.abort());
  const logs = join(ROOT, "build/test-logs", `${PREFIX}${process.pid}`);
  const batch = { files, logs, timeoutMs: scaleTimeout(20_000), signal: interruption.signal };
  const { passed, failed, reports } = await runBatch(batch, []);
  console.log([...reports, `${passed} passed, ${failed} failed`].join("\n"));
  return failed === 0 ? 0 : 1;
};

const test = async (files: readonly string[]): Promise<number> => {
  const timeout = ["--timeout", String(scaleTimeout(20_000))];
  const { true: clusters = [], false: inside = [] } = Object.groupBy(files, (f) =>
    String(f.startsWith("test-cluster/")),
  );
  const codes = [
    inside.length > 0 ? await runInMachine(...MOCHA, ...timeout, ...inside) : 0,
    clusters.length > 0 ? await testOnHost(clusters) : 0,
  ];
  return Math.max(...codes);
};

const [verb, ...args] = process.argv.slice(2);
if (!(verb === "run" || verb === "test") || args.length === 0) {
  console.error("usage: vm/main.ts run COMMAND [ARGUMENT...] | vm/main.ts test FILE.test.ts...");
  process.exit(2);
}
process.env.TSWARM_TEST_CLUSTER = "machines";
await removeAbandoned();
process.exitCode = verb === "run" ? await runInMachine(...args) : await test(args);
