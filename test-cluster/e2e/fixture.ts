// Helpers for end-to-end tests: clusters, and functions to query them.
import { resolve } from "node:path";
import { withShortTimers } from "#test-cluster/e2e/short-timers.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import {
  createCluster,
  findCluster,
  polling,
  scaleTimeout,
  type TestCluster,
  tsctl as tsctlWithDefaults,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { type FormOptions, formCluster } from "#test-cluster/harness/namespaces/form.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

export type Row = Readonly<Record<string, string>>;

/** Tests use these most. Starting a process for each would take half of their CPU time. */
const FREQUENT_COMMANDS = new Set(["exec", "inspect", "network", "node", "ps", "service"]);

/**
 * Runs `tsctl` against one node and returns its output. Except with THOROUGH=1, services get short timers, and frequent
 * commands run in a thread.
 */
export const tsctl = (node: NodeLayout, ...args: string[]): string => {
  if (process.env.THOROUGH === "1") return tsctlWithDefaults(node, ...args);
  const run = (): string => tsctlWithDefaults(node, ...withShortTimers(args));
  return FREQUENT_COMMANDS.has(args[0]!) ? polling(run) : run();
};

export const startCluster = async (
  name: string,
  number: number,
  nodes = 3,
  managers = 3,
  flags: string[] = [],
  options: FormOptions = {},
): Promise<TestCluster> => {
  await findCluster(name)?.down();
  const images = await usualArchives();
  const cluster = await createCluster({ name, number, nodes, images });
  try {
    // For IPv6, remove all IPv4 addresses, so that nothing can fall back on them.
    if (options.family === 6)
      for (const node of cluster.layout.nodes) cluster.onHost(node.name, "ip", "-4", "addr", "flush", "dev", "eth0");
    await formCluster(cluster, managers, flags, options);
  } catch (error) {
    await cluster.down();
    throw error;
  }
  return cluster;
};

/** Runs a `tsctl` list command and returns its rows. */
export const list = (cluster: TestCluster, node: string, ...args: string[]): Row[] =>
  tsctl(cluster.node(node), ...args, "--format", "{{json .}}")
    .split("\n")
    .filter((l) => l !== "")
    .map((l) => JSON.parse(l));

/** Like `every`, but false for an empty list: a wait must not end because nothing exists yet. */
export const allOf = <T>(items: readonly T[], test: (item: T) => boolean): boolean =>
  items.length > 0 && items.every(test);

/** On a busy machine, everything takes several times as long. */
const BUSY = 4;

type Answer<T> = T | undefined | false;

/**
 * Polls `ask` until it returns a value other than false or undefined. Errors count as "not yet".
 * `tsctl` and `list` start no process in `ask`: they call the node over gRPC.
 * @param usualMs it takes at most this long on an idle machine; the limit is higher
 */
export const eventually = async <T>(
  what: string,
  usualMs: number,
  ask: () => Answer<T> | Promise<Answer<T>>,
): Promise<T> => {
  let last: unknown;
  const limitMs = scaleTimeout(BUSY * usualMs);
  for (const deadline = Date.now() + limitMs; ; await sleep(100)) {
    try {
      const answer = await polling(ask);
      if (answer !== undefined && answer !== false) return answer;
    } catch (error) {
      last = error;
    }
    if (Date.now() > deadline) throw new Error(`not within ${limitMs} ms: ${what}`, { cause: last });
  }
};

/** Runs a `tsctl` command that must fail. Returns its stderr. */
export const refused = (cluster: TestCluster, node: string, ...args: string[]): string => {
  try {
    tsctl(cluster.node(node), ...args);
  } catch (error) {
    const { status, stderr } = error as { status?: number | null; stderr: string };
    // A timeout or a missing program is no refusal.
    if (typeof status !== "number") throw error;
    return stderr;
  }
  throw new Error(`tsctl ${args.join(" ")} was not refused`);
};

export const exec = (cluster: TestCluster, task: string, ...command: string[]): string =>
  tsctl(cluster.node("node1"), "exec", task, ...command);

export const ROOT = resolve(import.meta.dirname, "../..");
