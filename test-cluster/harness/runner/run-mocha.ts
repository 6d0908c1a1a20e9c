// Runs test files in one process of mocha, and removes the processes, clusters and namespaces that it leaves behind.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { removeScratchHosts } from "#net/exec/testing/scratch-host.ts";
import { findCluster, ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import type { Failure, TestResults } from "#test-cluster/harness/runner/results.ts";

export type MochaRun = {
  readonly files: readonly string[];
  /** A new folder for the output of mocha and the logs of the nodes. */
  readonly logs: string;
  readonly timeoutMs?: number | undefined;
  readonly signal: AbortSignal;
};

const readResults = (path: string): TestResults | undefined =>
  existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;

const killGroup = (id: number): void => {
  try {
    process.kill(-id, "SIGKILL");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
};

/** Each cluster has a folder with its name for its logs. */
const removeClusters = async (logs: string): Promise<void> => {
  for (const entry of readdirSync(logs, { withFileTypes: true }))
    if (entry.isDirectory()) await findCluster(entry.name)?.down();
};

/** A process that ends without results, and a file in which no test has run, count as failures. */
export const runMocha = async ({ files, logs, timeoutMs, signal }: MochaRun): Promise<TestResults> => {
  mkdirSync(logs, { recursive: true });
  const outputPath = join(logs, "output.log");
  const resultsPath = join(logs, "results.json");
  const timeout = timeoutMs === undefined ? [] : ["--timeout", String(timeoutMs)];
  const args = ["--forbid-only", "--forbid-pending", "--reporter-option", `results=${resultsPath}`, ...timeout];
  const output = openSync(outputPath, "w");
  const child = spawn(process.execPath, ["node_modules/mocha/bin/mocha.js", ...args, ...files], {
    cwd: ROOT,
    // In a process group of its own.
    detached: true,
    stdio: ["ignore", output, output],
    env: { NODE_COMPILE_CACHE: join(ROOT, "build/compile-cache"), ...process.env, TSWARM_TEST_LOGS: logs },
  });
  closeSync(output);
  const stop = (): void => killGroup(child.pid!);
  signal.addEventListener("abort", stop);
  const [code, signalName] = await once(child, "exit");
  signal.removeEventListener("abort", stop);
  stop();
  await removeClusters(logs);
  removeScratchHosts(child.pid!);

  const results = readResults(resultsPath);
  if (results === undefined || (code !== 0 && results.failures.length === 0)) {
    const error = `mocha ended with ${signalName ?? code}: ${readFileSync(outputPath, "utf8").slice(-3000)}`;
    return { passed: {}, failures: [{ title: files.join(" "), error }] };
  }
  const empty = files.filter((file) => results.passed[file] === undefined);
  const failures: readonly Failure[] =
    results.failures.length > 0 ? results.failures : empty.map((file) => ({ file, title: file, error: "ran no test" }));
  return { passed: results.passed, failures };
};
