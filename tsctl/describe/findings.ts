// The findings of `tsctl status` for one object.

import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { type Finding, findingsAbout, NETWORKING_KINDS } from "#diagnosis/findings/findings.ts";
import { emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import {
  driftRecord,
  networkRecord,
  nodeRecord,
  routeRecord,
  serviceRecord,
  taskRecord,
} from "#diagnosis/records/records-of.ts";
import type { DoctorResponse, NodeView, ServiceView } from "#proto/gen/control.ts";
import type { RouteStatus } from "#proto/gen/route_status.ts";
import type { Network, Node, Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { isStarted } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";
import { warn } from "#tsctl/output/control-characters.ts";

type Known = {
  readonly nodes: readonly NodeView[];
  readonly tasks: readonly Task[];
  readonly services?: readonly ServiceView[];
  readonly network?: Network;
  readonly routes?: readonly RouteStatus[];
  readonly examined?: readonly DoctorResponse[];
};

export const findingsIn = (known: Known, ids: readonly string[], now: number): Finding[] => {
  const { nodes, tasks, services = [], network, routes = [], examined = [] } = known;
  const records = emptyRecords();
  records.source.set("state", { at: now, error: "" });
  for (const { node } of nodes) records.node.set(node!.id, nodeRecord(node!));
  for (const task of tasks) records.task.set(task.id, taskRecord(task));
  for (const view of services) records.service.set(view.service!.id, serviceRecord(view.service!, view));
  for (const answer of examined) records.drift.set(answer.nodeId, driftRecord(answer));
  for (const route of routes.map(routeRecord)) records.route.set(route.url, route);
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

const isOfNetworking = ({ kind, code }: Finding): boolean =>
  kind === "wrong" && NETWORKING_KINDS.some((each) => each.code === code);

/** The findings of these objects after a look at their traffic, or why that has failed. */
const observe = async (cli: Cli, ids: readonly string[], tasks: readonly Task[]): Promise<Finding[] | string> => {
  // Loaded when it is needed, so that other commands start faster.
  const { readCluster } = await import("#diagnosis/sources/read-cluster.ts");
  try {
    const cluster = await readCluster(cli, [...ids, ...tasks.flatMap(({ id, serviceId }) => [id, serviceId || id])]);
    for (const warning of cluster.warnings) warn(cli, warning);
    return cluster.isComplete ? findingsAbout(cluster, ids) : "the managers have no leader";
  } catch (error) {
    return TswarmError.from(error).message;
  }
};

/** Adds what nodes observe of the connections from and to the tasks, if any of them runs on a network. Takes two seconds then. */
export const withTraffic = async (
  cli: Cli,
  description: Description,
  ids: readonly string[],
  tasks: readonly Task[],
): Promise<Description> => {
  const connected = tasks.filter((task) => isStarted(task) && task.attachments.some(({ ipv4, ipv6 }) => ipv4 || ipv6));
  if (connected.length === 0) return description;
  const observed = await observe(cli, ids, connected);
  if (typeof observed === "string")
    return { ...description, notes: [...(description.notes ?? []), `Connections were not examined: ${observed}`] };
  // The other conditions rest on the findings that were read with them.
  const kept = description.findings.filter((finding) => !isOfNetworking(finding));
  const added = observed.filter(
    ({ code, args }) => !kept.some((old) => old.code === code && old.args.service === args.service),
  );
  const found = added.find((finding) => isOfNetworking(finding) || finding.affected !== undefined);
  const condition = { name: "networking", holds: !found, since: found?.since, text: found?.title ?? "" };
  const others = description.conditions.filter(({ name }) => name !== condition.name);
  return { ...description, findings: [...kept, ...added], conditions: [...others, condition] };
};

/** Empty if no node was examined. */
export const networking = (examined: readonly DoctorResponse[], findings: readonly Finding[]): Condition[] => {
  if (examined.length === 0) return [];
  const silent = examined.find(({ error }) => error !== "");
  const found = findings.find(isOfNetworking);
  const next = "tsctl net doctor";
  if (silent === undefined)
    return [{ name: "networking", holds: !found, since: found?.since, text: found?.title ?? "", next }];
  return [
    {
      name: "examined",
      holds: false,
      text: `${silent.hostname || silent.nodeId} was not examined: ${silent.error}`,
      next,
    },
  ];
};
