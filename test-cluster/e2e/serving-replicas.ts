// Two independent counts of the replicas that serve: by the processes on the hosts, and by the events of the managers.
import { readFileSync } from "node:fs";
import { tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

const SAMPLE_MS = 100;

const programOf = (pid: number): string => {
  try {
    return readFileSync(`/proc/${pid}/comm`, "utf8").trim();
  } catch {
    return "";
  }
};

/** Counts the containers whose first process is this program. The returned function ends that, and returns the lowest count. */
export const sampleProcesses = (cluster: TestCluster, program: string): (() => number) => {
  const count = (): number => liveContainers(cluster).filter(({ pid }) => programOf(pid) === program).length;
  let fewest = count();
  const timer = setInterval(() => {
    fewest = Math.min(fewest, count());
  }, SAMPLE_MS).unref();
  return () => {
    clearInterval(timer);
    return fewest;
  };
};

/** The attributes of an event, its `id`, and its `kind`, such as "task start". */
export type FlatEvent = Readonly<Record<string, string>>;

export const recordedEvents = (cluster: TestCluster): FlatEvent[] =>
  tsctl(cluster.node("node1"), "events", "--since", "1h", "--format", "json")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .map(({ Type, Action, Actor }) => ({ ...Actor.Attributes, id: Actor.ID, kind: `${Type} ${Action}` }));

/** The fewest tasks of the service that were started and not told to stop, since it first had `replicas` of them. */
export const fewestStarted = (events: readonly FlatEvent[], service: string, replicas: number): number => {
  const started = new Set<string>();
  const stopped = new Set<string>();
  const counts: number[] = [];
  for (const { kind, id, createReasonCode } of events.filter((event) => event.service === service)) {
    if (kind === "task start") started.add(id!);
    if (kind === "task start" && createReasonCode === "backup") stopped.delete(id!);
    if (["task stop", "task replace", "task die"].includes(kind!)) stopped.add(id!);
    counts.push([...started].filter((task) => !stopped.has(task)).length);
  }
  if (!counts.includes(replicas)) throw new Error(`${service} never had ${replicas} tasks`);
  return Math.min(...counts.slice(counts.indexOf(replicas)));
};
