// Checks of what the managers know: networks, published ports and the states of tasks.

import {
  type Check,
  connectClient,
  connectCommand,
  named,
  nodeNameOf,
  ownNode,
  type Problem,
  problem,
  serviceOf,
} from "#diagnosis/paths/checks/check.ts";
import { listeners } from "#diagnosis/paths/checks/sockets.ts";
import { commonNetworks, isOnHostNetwork, meetingNetworks, networksOfTask } from "#diagnosis/paths/cluster-view.ts";
import { similarName } from "#diagnosis/paths/ends.ts";
import { backendsOf, nodeOf, type Path, type Published, publishedFor } from "#diagnosis/paths/path.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type Network, PortMode, type Service, ServiceMode, type Task, TaskState } from "#proto/gen/types.ts";
import { healthText } from "#proto/model/container.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName, specName } from "#proto/model/object-names.ts";
import { isStarted, observed } from "#proto/model/task.ts";
import { portDefaults, portsConflict, portText } from "#specs/network/ports.ts";

export const client: Check = ({ client: { name, task, node } }) => {
  if (node !== undefined && !isReady(node))
    return problem(`${nodeName(node)}, from which the packets come, is not connected`, "See `tsctl node ls`");
  if (task === undefined || isStarted(task)) return undefined;
  const reason = task.status?.error || task.status?.message;
  return problem(
    `${name} is not running${reason ? `: ${reason}` : ""}`,
    task.serviceName === "" ? "See `tsctl ps -a`" : `See \`tsctl service ps ${task.serviceName}\``,
  );
};

/** Whether some name of the cluster must be meant: a word, or a task such as "web.1". No domain ends in a number. */
const isClusterName = (host: string): boolean => /^[^.:]+(\.\d+)?$/.test(host) && !/^[\d.]+$/.test(host);

export const known: Check = ({ cluster, end, to }) => {
  if (end.kind !== "outside" || !isClusterName(to.host)) return undefined;
  const similar = similarName(cluster, to.host);
  return problem(
    `there is no service, alias, container or node called "${to.host}"`,
    similar === undefined ? "Find the name with `tsctl service ls`" : `Did you mean ${similar}?`,
  );
};

/** The networks on which the target is, also while it has no tasks. */
const targetNetworks = ({ cluster, end }: Path) => {
  if (end.kind !== "tasks") return [];
  const ofSpec = end.service?.spec?.task?.networks.map(({ target }) => target) ?? [];
  const ofTasks = end.tasks.flatMap(({ attachments }) => attachments.map(({ networkId }) => networkId));
  return meetingNetworks(cluster, end.service === undefined || end.tasks.length === 1 ? ofTasks : ofSpec);
};

/** Whether packets of the client can leave its networks. */
export const wayOut: Check = (path) => {
  const { cluster, client: from, end } = path;
  if (from.task === undefined || end.kind === "tasks" || isOnHostNetwork(cluster, from.task)) return undefined;
  const own = networksOfTask(cluster, from.task);
  if (own.some(({ spec }) => !spec?.internal)) return undefined;
  return problem(
    own.length === 0
      ? `${from.name} is on no network`
      : `${from.name} is only on internal networks (${named(own.map(objectName))}), which lead nowhere else`,
    `Add another network: ${connectClient(path, "NETWORK")}`,
  );
};

/** One end of a path and a network that it could join. `service` is empty for a standalone container. */
type Joining = { readonly spec: Network["spec"]; readonly name: string; readonly service: string };

const isPossible = ({ spec, service }: Joining): boolean =>
  service !== "" || !driverProperties(spec?.driver).spansNodes || spec?.attachable === true;

/** How to put both ends on one network. Tasks can move, so a network of one node does not connect services. */
const connectEnds = (path: Path, own: readonly Network[], others: readonly Network[]): string => {
  const { client: from, end } = path;
  const client = { name: from.name, service: from.task?.serviceName ?? "" };
  const target = { name: end.name, service: end.kind === "tasks" ? specName(end.service?.spec) : "" };
  const nodes = new Set([from.task, ...(end.kind === "tasks" ? end.tasks : [])].map((task) => task?.nodeId));
  const stayTogether = client.service === "" && target.service === "" && nodes.size === 1;
  const connects = ({ spec }: Network): boolean => stayTogether || !driverProperties(spec?.driver).isPerNode;
  const joinings: readonly Joining[] = [
    ...others.filter(connects).map(({ spec }) => ({ spec, ...client })),
    ...own.filter(connects).map(({ spec }) => ({ spec, ...target })),
  ];
  const joining = joinings.find(isPossible);
  if (joining !== undefined)
    return `Connect them: ${connectCommand(specName(joining.spec), joining.service, joining.name)}`;
  const [refused] = joinings;
  if (refused === undefined) return `Connect them: ${connectClient(path, "NETWORK")}`;
  return `Only services can join ${specName(refused.spec)}, because it is not attachable. Run ${refused.name} as a service`;
};

export const network: Check = (path) => {
  const { cluster, client: from, end } = path;
  if (from.task === undefined || end.kind !== "tasks" || isOnHostNetwork(cluster, from.task)) return undefined;
  const onHost = end.tasks.find((task) => isStarted(task) && isOnHostNetwork(cluster, task));
  if (onHost !== undefined)
    return problem(
      `${onHost.name} uses the interfaces of its node, so it has no name and no address of its own`,
      `Connect to ${nodeNameOf(path, onHost)} instead`,
    );
  const own = networksOfTask(cluster, from.task);
  const others = targetNetworks(path);
  const common = own.filter(({ id }) => others.some((other) => other.id === id));
  if (common.length === 0) {
    const [ownNames, otherNames] = [own, others].map((networks) => named(networks.map(objectName)) || "none");
    return problem(
      `${from.name} and ${end.name} have no network in common: ${from.name} is on ${ownNames}, ${end.name} is on ${otherNames}`,
      connectEnds(path, own, others),
    );
  }
  const apart = end.tasks
    .filter(isStarted)
    .find((task) => task.id !== from.task?.id && commonNetworks(cluster, from.task!, task).length === 0);
  if (apart === undefined) return `both are on ${named(common.map(objectName))}`;
  const [{ spec } = { spec: undefined }] = common;
  return problem(
    `network ${specName(spec)} has driver ${spec?.driver}, which does not connect ${from.name} on ${ownNode(path)} ` +
      `with ${apart.name} on ${nodeNameOf(path, apart)}`,
    "Use a network with driver overlay",
  );
};

/** What has the published port on the node that the client connects to. It may answer in place of the service. */
const portHolder = ({ cluster, client: from, end }: Path, found: Published): Problem | undefined => {
  const port = portDefaults(found.port);
  const node = end.kind === "node" ? end.node : from.node;
  if (node === undefined || port.mode === PortMode.HOST) return undefined;
  const container = cluster.tasks.find(
    (task) => task.nodeId === node.id && isStarted(task) && task.ports.some((own) => portsConflict(own, port)),
  );
  // A node describes itself again whenever it fails to bind a port, and when it succeeds later.
  const { hostPorts = [], portErrors = [] } = node.description ?? {};
  const listener = hostPorts.find((used) => portsConflict({ ...used, published: used.port }, port));
  if (container === undefined && (listener === undefined || portErrors.length === 0)) return undefined;
  const holder = container === undefined ? listener?.owner || "another program" : `container ${container.name}`;
  return problem(
    `${holder} uses port ${portText(port)} on ${nodeName(node)}, so connections to it don't reach the service`,
    "Stop it there, connect to another node, or publish another port",
  );
};

export const published: Check = (path, results) => {
  const { client: from, to, end, cluster } = path;
  const port = `${to.port}/${to.protocol}`;
  const found = publishedFor(path);
  if (found !== undefined) {
    const held = portHolder(path, found);
    if (held !== undefined) return held;
    const { service, port: config } = found;
    const name = specName(service.spec);
    const text = `port ${config.published}/${to.protocol} leads to port ${config.target} of ${name}`;
    if (config.mode !== PortMode.HOST || backendsOf(path).tasks.length > 0) return text;
    const running = cluster.tasks.filter((task) => task.serviceId === service.id && isStarted(task));
    if (running.length === 0) return text;
    const nodes = running.map((task) => nodeNameOf(path, task));
    return problem(
      `${name} publishes port ${port} in mode host, so only on ${named(nodes)}`,
      `Connect there, or publish it on all nodes: \`tsctl service update --publish-rm ${config.target} --publish-add ${config.published}:${config.target} ${name}\``,
    );
  }
  if (end.kind === "node") {
    if (to.protocol === "icmp" || listeners(results.get("sockets"), path, to.port).length > 0) return undefined;
    if (results.get("sockets")?.outcome !== "answered") return undefined;
    return problem(
      `port ${port} is not published by any service, and no program on ${end.name} listens on it`,
      `Publish it: \`tsctl service update --publish-add ${to.port}:PORT SERVICE\``,
    );
  }
  const usesNode = from.task === undefined || isOnHostNetwork(cluster, from.task);
  if (end.kind !== "tasks" || !usesNode || end.tasks.some((task) => isOnHostNetwork(cluster, task))) return undefined;
  return problem(
    `${from.name} can reach containers only by published ports, and port ${port} of ${serviceOf(path)} is not published`,
    `Publish it: \`tsctl service update --publish-add ${to.port}:${to.port} ${serviceOf(path)}\``,
  );
};

const STATES: Readonly<Record<number, string>> = {
  [TaskState.TASK_PENDING]: "is pending",
  [TaskState.TASK_COMPLETE]: "has ended",
  [TaskState.TASK_SHUTDOWN]: "was stopped",
  [TaskState.TASK_FAILED]: "failed",
  [TaskState.TASK_REJECTED]: "was rejected",
};

const stateText = (task: Task): string => {
  const { state = TaskState.TASK_NEW, error = "", message = "" } = task.status ?? {};
  const reason = error || message;
  return `${task.name} ${STATES[state] ?? "is starting"}${healthText(task)}${reason === "" ? "" : ` (${reason})`}`;
};

/** Why a service or container has no running task. */
const whyNoneRuns = ({ cluster }: Path, name: string, service: Service | undefined, all: readonly Task[]): Problem => {
  const seeTasks = service === undefined ? "See `tsctl ps -a`" : `See \`tsctl service ps ${name}\``;
  if (service?.waitsFor) return problem(`${name} waits for ${service.waitsFor}`, seeTasks);
  if (service?.spec?.serviceMode === ServiceMode.REPLICATED && service.spec.replicas === 0)
    return problem(`${name} is scaled to 0`, `Start it: \`tsctl service scale ${name}=1\``);
  const newest = all.toSorted((a, b) => (b.meta?.createdAt ?? 0) - (a.meta?.createdAt ?? 0));
  // A task that waits for its restart says nothing, but the one before it does.
  const telling = newest.find(({ status }) => (status?.error ?? "") !== "") ?? newest[0];
  if (telling === undefined) return problem(`${name} has no tasks`, seeTasks);
  const isPending = observed(telling) < TaskState.TASK_ASSIGNED;
  const lost = newest.map((task) => nodeOf(cluster, task)).find((node) => node !== undefined && !isReady(node));
  if (isPending && lost !== undefined)
    return problem(
      `${name} has no running task: ${nodeName(lost)}, where it ran, is not connected, and ${stateText(telling)}`,
      "See `tsctl node ls`",
    );
  const logs = service === undefined ? `tsctl logs ${name}` : `tsctl service logs ${name}`;
  return problem(`${name} has no running task: ${stateText(telling)}`, isPending ? seeTasks : `See \`${logs}\``);
};

export const tasks: Check = (path) => {
  const { cluster, end } = path;
  const port = publishedFor(path);
  if (end.kind !== "tasks" && port === undefined) return undefined;
  const service = port?.service ?? (end.kind === "tasks" ? end.service : undefined);
  const running = backendsOf(path).tasks;
  const lost = running.find((task) => !isReady(nodeOf(cluster, task)));
  if (lost !== undefined)
    return problem(`${lost.name} runs on ${nodeNameOf(path, lost)}, which is not connected`, "See `tsctl node ls`");
  if (running.length === 1) return `${running[0]!.name} running${healthText(running[0]!)}`;
  if (running.length > 0) return `${running.length} tasks running`;
  const all = end.kind === "tasks" ? end.tasks : cluster.tasks.filter(({ serviceId }) => serviceId === service?.id);
  return whyNoneRuns(path, service === undefined ? end.name : specName(service.spec), service, all);
};
