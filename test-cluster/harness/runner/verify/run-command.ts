// Runs one command of `make verify` in a cgroup of its own, measures it, and removes the processes and clusters that it leaves behind.
import { spawn } from "node:child_process";
import { hash } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { delimiter, join } from "node:path";
import { clustersOf } from "#test-cluster/harness/namespaces/cluster.ts";
import { takeCpuSecondsOfClusters } from "#test-cluster/harness/namespaces/owner.ts";
import { cpuSecondsOf, joinCgroup, killCgroup, removeCgroup } from "#test-cluster/harness/namespaces/system.ts";
import type { Usage } from "#test-cluster/harness/runner/verify/records.ts";

export type Command = {
  readonly words: readonly string[];
  readonly tree: string;
  /** Differs for commands that run side by side, and has no slash. */
  readonly id: string;
  readonly log: string;
  readonly signal: AbortSignal;
};

/** These would make a test shorter or another one, and it would be recorded as passed all the same. */
const SETTINGS =
  /^(MAKE.*|DATASTORE|THOROUGH|ROUNDS|STRIDE|SEEDS?|FUZZ_.*|REWRITE|UPDATE_GOLDENS|TSWARM_(TEST_(CLUSTER|KERNEL)|HOST|CONTEXT|TOKEN))$/;
/** After an interruption, a command has this long to clean up. */
const GRACE_MS = 30_000;

const cgroupOf = (tree: string): string => `tswarm-verify-${hash("sha256", tree).slice(0, 8)}`;
const ownersIn = (tree: string): string => join(tree, "build/owners");

const removeAll = async (cgroup: string, owner: string): Promise<void> => {
  await killCgroup(cgroup);
  await removeCgroup(cgroup);
  for (const cluster of clustersOf(owner)) await cluster.down();
};

/** Removes what any command in this tree has left, also if the runner was killed. */
export const removeLeftovers = (tree: string): Promise<void> => removeAll(cgroupOf(tree), ownersIn(tree));

const environmentOf = (tree: string, owner: string): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !SETTINGS.test(name))),
  PATH: [join(tree, "node_modules/.bin"), process.env.PATH].join(delimiter),
  PWD: tree,
  TSWARM_TEST_OWNER: owner,
});

export const runCommand = async ({
  words,
  tree,
  id,
  log,
  signal,
}: Command): Promise<Usage & { hasPassed: boolean }> => {
  const cgroup = `${cgroupOf(tree)}/${id}`;
  const owner = join(ownersIn(tree), id);
  // Forgets the clusters of a run that was killed.
  takeCpuSecondsOfClusters(owner);
  const output = openSync(log, "w");
  const began = performance.now();
  // The shell waits until it is in the cgroup. It leads a process group, so that all its processes get one signal.
  const child = spawn("sh", ["-c", 'read go && exec "$@"', "start", ...words], {
    cwd: tree,
    env: environmentOf(tree, owner),
    detached: true,
    stdio: ["pipe", output, output],
  });
  closeSync(output);
  joinCgroup(cgroup, child.pid!);
  child.stdin!.end("go\n");

  let deadline: NodeJS.Timeout | undefined;
  const stop = (): void => {
    process.kill(-child.pid!, "SIGTERM");
    deadline = setTimeout(() => child.kill("SIGKILL"), GRACE_MS);
  };
  signal.addEventListener("abort", stop);
  const [code] = await once(child, "exit");
  signal.removeEventListener("abort", stop);
  clearTimeout(deadline);

  const seconds = (performance.now() - began) / 1000;
  const ownCpuSeconds = cpuSecondsOf(cgroup);
  await removeAll(cgroup, owner);
  return { hasPassed: code === 0, seconds, cpuSeconds: ownCpuSeconds + takeCpuSecondsOfClusters(owner) };
};
