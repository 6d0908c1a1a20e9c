// The findings of `tsctl status` for one object.

import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { examineNodes } from "#client/streams.ts";
import { type Finding, findingsAbout, NETWORKING_KINDS } from "#diagnosis/findings/findings.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";
import type { Node, Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { isStarted } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";
import { warn } from "#tsctl/output/control-characters.ts";

/** Asks the nodes for their drift. Those that are down are left out. */
export const examine = async (control: Control, nodes: readonly Node[]): Promise<DoctorResponse[]> => {
  const ids = nodes.filter(isReady).map(({ id }) => id);
  if (ids.length === 0) return [];
  const examined: DoctorResponse[] = [];
  for await (const answer of examineNodes(control, {
    node: ids.length === 1 ? ids[0]! : "",
    repair: false,
    watch: false,
  }))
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
