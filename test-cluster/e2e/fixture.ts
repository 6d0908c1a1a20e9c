// Helpers for end-to-end tests: a cluster for each test file, and functions to query it.
import { resolve } from "node:path";
import { usualArchives } from "#test-cluster/images/images.ts";
import { createCluster, findCluster, scaleTimeout, type TestCluster, tsctl } from "#test-cluster/netns/cluster.ts";
import { formCluster } from "#test-cluster/netns/form.ts";
import { sleep } from "#test-cluster/netns/system.ts";

export type Row = Readonly<Record<string, string>>;

export const startCluster = async (
  name: string,
  number: number,
  nodes = 3,
  managers = 3,
  flags: string[] = [],
  family: 4 | 6 = 4,
): Promise<TestCluster> => {
  await findCluster(name)?.down();
  const images = await usualArchives();
  const cluster = await createCluster({ name, number, nodes, images });
  try {
    // For IPv6, remove all IPv4 addresses, so that nothing can fall back on them.
    if (family === 6)
      for (const node of cluster.layout.nodes) cluster.onHost(node.name, "ip", "-4", "addr", "flush", "dev", "eth0");
    await formCluster(cluster, managers, flags, family);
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

/** On a busy machine, everything takes several times as long. */
const BUSY = 4;

type Answer<T> = T | undefined | false;

/**
 * Polls `ask` until it returns a value other than false or undefined. Use it for effects outside of tswarm's control.
 * Errors count as "not yet".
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
      const answer = await ask();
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
    return (error as { stderr: string }).stderr;
  }
  throw new Error(`tsctl ${args.join(" ")} was not refused`);
};

export const exec = (cluster: TestCluster, task: string, ...command: string[]): string =>
  tsctl(cluster.node("node1"), "exec", task, ...command);

export const ROOT = resolve(import.meta.dirname, "../..");
