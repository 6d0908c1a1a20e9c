// A request makes two connections: to a proxy, and from there to a task. Here they become ordinary paths, with the proxy as a
// container, so that they are traced and explained like any other. Pure.

import { addressOn, type ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import type { Client, Path } from "#diagnosis/paths/model/path.ts";
import { pathOf } from "#diagnosis/paths/model/path.ts";
import type { RouteRecord } from "#diagnosis/records/routes.ts";
import { contains } from "#net/model/cidr.ts";
import { type IngressAddress, type Node, PortMode, PortProtocol, Task, TaskState } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { PROXY_PEER, PROXY_PORTS, proxyIdOf } from "#proto/model/route.ts";

/** Tasks have their addresses with the lengths of their subnets. */
const attachmentOf = ({ networks }: ClusterView, { networkId, ipv4, ipv6 }: IngressAddress): IngressAddress => {
  const subnets = networks.find(({ id }) => id === networkId)?.subnets ?? [];
  const withLength = (address: string): string =>
    address && (subnets.find(({ subnet }) => contains(subnet, address))?.subnet.replace(/^[^/]+/, address) ?? "");
  return { networkId, ipv4: withLength(ipv4), ipv6: withLength(ipv6) };
};

const proxyTask = (cluster: ClusterView, { id, proxy }: Node): Task =>
  Task.fromPartial({
    id: proxyIdOf(id),
    name: PROXY_PEER,
    nodeId: id,
    desiredState: TaskState.TASK_RUNNING,
    status: { state: TaskState.TASK_RUNNING },
    attachments: proxy ? [attachmentOf(cluster, proxy)] : [],
    ports: PROXY_PORTS.map((port) => ({
      published: port,
      target: port,
      protocol: PortProtocol.TCP,
      mode: PortMode.HOST,
    })),
  });

export const proxyErrorOf = ({ description }: Node): string => description?.proxy?.error ?? "";

/** The trusted range because of which the proxies expect the PROXY protocol from this node and its containers. */
export const proxyProtocolRange = ({ trustedProxies }: ClusterView, node: Node | undefined): string | undefined => {
  const address = trustedProxies?.proxyProtocol && node?.status?.addr;
  return address ? trustedProxies.sources.find((range) => contains(range, address)) : undefined;
};

/** Adds the proxies that serve. The ports of a node whose proxy fails may belong to another program. */
export const withProxies = (cluster: ClusterView): ClusterView => {
  const serving = cluster.nodes.filter((node) => isReady(node) && node.proxy && !proxyErrorOf(node));
  return { ...cluster, tasks: [...cluster.tasks, ...serving.map((node) => proxyTask(cluster, node))] };
};

/** A node, and the address at which the client connects to it. */
export type Entry = { readonly node: Node; readonly address: string };

export const pathToProxy = (cluster: ClusterView, client: Client, { node, address }: Entry, port: number): Path =>
  pathOf({
    cluster,
    client: client.outside === undefined ? client : { ...client, node },
    to: { host: address, port, protocol: "tcp" },
    end: { kind: "node", name: nodeName(node), node },
  });

/** Undefined if the task is not on the ingress network. */
export const backendAddress = ({ networks }: ClusterView, task: Task): string | undefined =>
  addressOn(
    task,
    networks.filter(({ spec }) => spec?.ingress),
  );

/** Without a task, the path leads to the whole service. */
export const pathFromProxy = (cluster: ClusterView, node: Node, route: RouteRecord, task?: Task): Path => {
  const service = cluster.services.find(({ id }) => id === route.serviceId);
  const tasks = task ? [task] : cluster.tasks.filter(({ serviceId }) => serviceId === route.serviceId);
  // For a proxy, the ingress network is one like any other.
  const networks = cluster.networks.map((network) => ({
    ...network,
    spec: network.spec && { ...network.spec, ingress: false },
  }));
  return pathOf({
    cluster: { ...cluster, networks },
    client: { name: PROXY_PEER, task: proxyTask(cluster, node), node },
    to: { host: (task && backendAddress(cluster, task)) ?? route.serviceName, port: route.port, protocol: "tcp" },
    end: { kind: "tasks", name: task?.name ?? route.serviceName, tasks, ...(service && { service }) },
  });
};
