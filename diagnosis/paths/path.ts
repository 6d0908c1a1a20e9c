// A path that `tsctl net why` explains, and the probes that examine it.

import { addressOn, type ClusterView, commonNetworks, isOnHostNetwork } from "#diagnosis/paths/cluster-view.ts";
import type { End } from "#diagnosis/paths/ends.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import { type Node, type PortConfig, PortMode, PortProtocol, type Service, type Task } from "#proto/gen/types.ts";
import { isStarted } from "#proto/model/task.ts";
import { sameHostIp } from "#specs/network/ports.ts";
import type { Target } from "#specs/network/target.ts";

/** Where the connection begins: in the namespace of a task, or in that of a node. */
export type Client = { readonly name: string; readonly task?: Task; readonly node: Node | undefined };

export type Path = {
  readonly cluster: ClusterView;
  readonly client: Client;
  /** As the user wrote it. */
  readonly to: Target;
  readonly end: End;
  /** Also send a GET request for this path. */
  readonly httpPath?: string;
  /** Also measure how many packets are lost. */
  readonly measuresLoss?: boolean;
};

/** A port that a service publishes on the nodes. */
export type Published = { readonly service: Service; readonly port: PortConfig };

const PROTOCOLS = { tcp: PortProtocol.TCP, udp: PortProtocol.UDP, icmp: undefined } as const;

export const isPort = (port: { readonly protocol: PortProtocol }, protocol: Target["protocol"]): boolean =>
  (port.protocol || PortProtocol.TCP) === PROTOCOLS[protocol];

/** All published ports, with the numbers that the managers have allocated. */
const publishedPorts = ({ services }: ClusterView): Published[] =>
  services.flatMap((service) => service.ports.map((port) => ({ service, port })));

/**
 * The published port that leads to the target: nodes reach services only by these, and each node accepts connections to
 * them.
 */
export const publishedFor = ({ cluster, client, to, end }: Path): Published | undefined => {
  const ports = publishedPorts(cluster).filter(({ port }) => isPort(port, to.protocol));
  if (end.kind === "node")
    return ports.find(({ port }) => port.published === to.port && sameHostIp(port.hostIp, end.node.status?.addr ?? ""));
  const { task } = client;
  if (end.kind !== "tasks" || (task !== undefined && !isOnHostNetwork(cluster, task))) return undefined;
  const own = ports.filter(({ service }) => service.id === end.service?.id);
  return own.find(({ port }) => port.target === to.port) ?? own.find(({ port }) => port.published === to.port);
};

/** The running tasks that should accept the connection, with the port on which they should listen. */
export const backendsOf = (path: Path): { readonly tasks: readonly Task[]; readonly port: number } => {
  const { cluster, end, to } = path;
  const published = publishedFor(path);
  const tasks = end.kind === "tasks" ? end.tasks : [];
  if (published === undefined) return { tasks: tasks.filter(isStarted), port: to.port };
  const { service, port } = published;
  const all = cluster.tasks.filter(({ serviceId }) => serviceId === service.id).filter(isStarted);
  const onNode = end.kind === "node" ? end.node.id : path.client.node?.id;
  return {
    tasks: port.mode === PortMode.HOST ? all.filter(({ nodeId }) => nodeId === onNode) : all,
    port: port.target,
  };
};

export const nodeOf = ({ nodes }: ClusterView, task: Task): Node | undefined =>
  nodes.find(({ id }) => id === task.nodeId);

/** Where the client connects to, as a name or an address. */
export const destination = (path: Path): { readonly host: string; readonly port: number } => {
  const { client, to, end } = path;
  const published = publishedFor(path);
  if (end.kind === "node") return { host: end.node.status?.addr ?? "", port: to.port };
  if (published !== undefined)
    return { host: published.port.hostIp || (client.node?.status?.addr ?? ""), port: published.port.published };
  return { host: to.host, port: to.port };
};

/** The kind of probe for each protocol. */
export const KINDS = { tcp: ProbeKind.PROBE_TCP, udp: ProbeKind.PROBE_UDP, icmp: ProbeKind.PROBE_PING } as const;

/** The results of the probes by their keys. */
export type Results = ReadonlyMap<string, ProbeResult>;

export const fromClient = ({ task, node }: Client): Partial<Probe> =>
  task === undefined ? { nodeId: node?.id ?? "" } : { taskId: task.id };

/**
 * The probes that examine a path, by key: `connect` is the connection that the user asked for. Those of a task begin
 * with its id.
 */
export const probesFor = (path: Path): Map<string, Partial<Probe>> => {
  const { cluster, client, to, end } = path;
  const from = fromClient(client);
  const kind = KINDS[to.protocol];
  const { host, port } = destination(path);
  const connect = { ...from, kind, target: host, port, httpPath: path.httpPath ?? "" };
  const probes = new Map<string, Partial<Probe>>([["connect", connect]]);
  if (path.measuresLoss) probes.set("loss", { ...from, kind: ProbeKind.PROBE_LOSS, target: host });
  const ping = { kind: ProbeKind.PROBE_PING };
  const pathMtu = { kind: ProbeKind.PROBE_PATH_MTU };
  if (end.kind === "outside" && client.task !== undefined)
    probes.set("from node", { nodeId: client.node?.id ?? "", kind, target: host, port });
  if (end.kind !== "tasks") probes.set("mtu", { ...from, ...pathMtu, target: host });
  if (end.kind === "node") probes.set("sockets", { nodeId: end.node.id, kind: ProbeKind.PROBE_SOCKETS });
  for (const task of backendsOf(path).tasks) {
    probes.set(`${task.id} sockets`, { taskId: task.id, kind: ProbeKind.PROBE_SOCKETS });
    const node = nodeOf(cluster, task);
    if (client.node !== undefined && node !== undefined && node.id !== client.node.id)
      for (const [key, probe] of [
        ["node", ping],
        ["node mtu", pathMtu],
      ] as const)
        probes.set(`${task.id} ${key}`, { nodeId: client.node.id, ...probe, target: node.status?.addr ?? "" });
    const address = client.task && addressOn(task, commonNetworks(cluster, client.task, task));
    if (address === undefined || publishedFor(path) !== undefined) continue;
    probes.set(`${task.id} connect`, { ...from, kind, target: address, port: to.port });
    probes.set(`${task.id} ping`, { ...from, ...ping, target: address });
    probes.set(`${task.id} mtu`, { ...from, ...pathMtu, target: address });
  }
  return probes;
};

/** The probes that explain a connection without an answer: the rules of other programs that may drop its packets. */
export const firewallProbes = (path: Path): Map<string, Partial<Probe>> => {
  const kind = ProbeKind.PROBE_FIREWALL;
  const probes = new Map<string, Partial<Probe>>([["rules", { ...fromClient(path.client), kind }]]);
  for (const { id } of backendsOf(path).tasks) probes.set(`${id} rules`, { taskId: id, kind });
  return probes;
};
