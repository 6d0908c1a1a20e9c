// The findings of `tsctl status` for one object. They are made from what its description has read, so they take no longer.
import type { Control } from "#client/connection.ts";
import { type Finding, findingsAbout } from "#diagnosis/findings/findings.ts";
import { NETWORKING_KINDS } from "#diagnosis/findings/kinds/networking.ts";
import { emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { driftRecord, networkRecord, nodeRecord, serviceRecord, taskRecord } from "#diagnosis/records/records-of.ts";
import type { DoctorResponse, NodeView, ServiceView } from "#proto/gen/control.ts";
import type { Network, Node, Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import type { Condition } from "#tsctl/describe/description.ts";

type Known = {
  readonly nodes: readonly NodeView[];
  readonly tasks: readonly Task[];
  readonly services?: readonly ServiceView[];
  readonly network?: Network;
  readonly examined?: readonly DoctorResponse[];
};

export const findingsIn = (known: Known, ids: readonly string[], now: number): Finding[] => {
  const { nodes, tasks, services = [], network, examined = [] } = known;
  const records = emptyRecords();
  records.source.set("state", { at: now, error: "" });
  for (const { node } of nodes) records.node.set(node!.id, nodeRecord(node!));
  for (const task of tasks) records.task.set(task.id, taskRecord(task));
  for (const view of services) records.service.set(view.service!.id, serviceRecord(view.service!, view));
  for (const answer of examined) records.drift.set(answer.nodeId, driftRecord(answer));
  if (network) records.network.set(network.id, networkRecord(network));
  return findingsAbout(clusterOf(records, now), ids);
};

/** Asks the nodes for their drift. Those that are down are left out. */
export const examine = async (control: Control, nodes: readonly Node[]): Promise<DoctorResponse[]> => {
  const ids = nodes.filter(isReady).map(({ id }) => id);
  if (ids.length === 0) return [];
  const examined: DoctorResponse[] = [];
  for await (const answer of control.doctor({ node: ids.length === 1 ? ids[0]! : "", repair: false, watch: false }))
    if (ids.includes(answer.nodeId)) examined.push(answer);
  return examined;
};

/** Empty if no node was examined. */
export const networking = (examined: readonly DoctorResponse[], findings: readonly Finding[]): Condition[] => {
  if (examined.length === 0) return [];
  const silent = examined.find(({ error }) => error !== "");
  const found = findings.find((finding) => NETWORKING_KINDS.some(({ code }) => code === finding.code));
  const text = silent ? `${silent.hostname || silent.nodeId} was not examined: ${silent.error}` : (found?.title ?? "");
  return [{ name: "networking", holds: !silent && !found, since: found?.since, text, next: "tsctl net doctor" }];
};
