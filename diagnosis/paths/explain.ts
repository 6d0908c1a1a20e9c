// Examines paths with probes and explains each of them.

import type { Control } from "#client/connection.ts";
import type { ClusterView } from "#diagnosis/paths/cluster-view.ts";
import { type Diagnosis, diagnose } from "#diagnosis/paths/diagnose.ts";
import type { End } from "#diagnosis/paths/ends.ts";
import { type Client, firewallProbes, type Path, probesFor, type Results } from "#diagnosis/paths/path.ts";
import { sendProbes } from "#diagnosis/paths/send-probes.ts";
import type { ProbeResult } from "#proto/gen/control.ts";
import { isStarted } from "#proto/model/task.ts";

/** The tasks of a service, or the node itself. A service without running tasks has its newest one as the client. */
export const clientsOf = (cluster: ClusterView, end: Exclude<End, { kind: "outside" }>): Client[] => {
  if (end.kind === "node") return [{ name: end.name, node: end.node }];
  const running = end.tasks.filter(isStarted).sort((a, b) => a.slot - b.slot);
  const tasks = running.length > 0 ? running : end.tasks.slice(-1);
  return tasks.map((task) => ({ name: task.name, task, node: cluster.nodes.find(({ id }) => id === task.nodeId) }));
};

/** Sends the probes of all paths at the same time. Returns the results of each path by key. */
const examine = async (
  control: Control,
  paths: readonly Path[],
  probesOf: typeof probesFor,
): Promise<Map<string, ProbeResult>[]> => {
  const probes = paths.map(probesOf);
  const results = await sendProbes(
    control,
    probes.flatMap((each) => [...each.values()]),
  );
  let next = 0;
  return probes.map((each) => new Map([...each.keys()].map((key) => [key, results[next++]!])));
};

export type Explained = { readonly path: Path; readonly results: Results; readonly diagnosis: Diagnosis };

/** Whether packets of the path are lost, so that the rules of firewalls are worth reading. */
const losesPackets = (results: Results): boolean =>
  [...results].some(([key, { outcome }]) => /connect$/.test(key) && outcome !== "answered" && outcome !== "refused");

export const explain = async (control: Control, paths: readonly Path[]): Promise<Explained[]> => {
  const first = await examine(control, paths, probesFor);
  const silent = paths.filter((_, i) => losesPackets(first[i]!));
  const rules = await examine(control, silent, firewallProbes);
  return paths.map((path, i) => {
    const results = new Map([...first[i]!, ...(rules[silent.indexOf(path)] ?? [])]);
    return { path, results, diagnosis: diagnose(path, results) };
  });
};
