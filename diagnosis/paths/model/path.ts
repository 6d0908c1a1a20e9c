// A path that `tsctl net why` explains: a client, a target, and what the cluster's state says lies between them.

import { withPort } from "#base/text/host-port.ts";
import { behindPort, behindVirtualIps } from "#diagnosis/paths/model/balancing.ts";
import * as view from "#diagnosis/paths/model/cluster-view.ts";
import type { End } from "#diagnosis/paths/model/ends.ts";
import { type Host, type Party, partyOf, type Server } from "#diagnosis/paths/model/parties.ts";
import { isPort, type Published, publishedPorts } from "#diagnosis/paths/model/published-ports.ts";
import { targetText } from "#diagnosis/paths/model/words.ts";
import type { RouteRecord } from "#diagnosis/records/routes.ts";
import { contains, isAddress, isLoopback } from "#net/model/cidr.ts";
import type { Forwarded } from "#proto/gen/ends.ts";
import { type Node, PortMode, type Service, type Task } from "#proto/gen/types.ts";
import { acceptsByName, isStandalone, isStarted } from "#proto/model/task.ts";
import { advertisedAddress, hasNodeAddress } from "#proto/model/tunnel.ts";
import { sameHostIp } from "#specs/network/ports.ts";
import type { Target } from "#specs/network/target.ts";

/** With `outside`, the client is outside of the cluster, with this address or any. Its packets enter at `node`. */
export type Client = Host & { readonly outside?: string };

/** The routes of the cluster. */
export type Routing = { readonly routes: readonly RouteRecord[]; readonly localCaPem: string; readonly now: number };

export type PathSpec = {
  readonly cluster: view.ClusterView;
  readonly client: Client;
  /** As the user wrote it. */
  readonly to: Target;
  readonly end: End;
  /** What has the target's name in the cluster, if the client can't look it up there. */
  readonly namesake?: End;
  /** Also send a GET request for this path. */
  readonly httpPath?: string;
  /** Also make a TLS handshake. It is `likely` if only the port suggests it. */
  readonly tls?: "required" | "likely";
  /** Send a GET request for this path after that handshake. */
  readonly httpsPath?: string;
  /** The request asks for an upgrade to a WebSocket. */
  readonly isWebSocket?: boolean | undefined;
  /** How long the answer to the request may take. Default: REQUEST_MS. */
  readonly requestMs?: number;
  /** The request for this URL passes the proxies. */
  readonly viaProxy?: Routing & { readonly url: URL };
  /** The client is a proxy, which passes on a request for `host` that has matched the route's `prefix`. With `caPem`, it uses TLS. */
  readonly forwards?: Forwarded & { readonly host: string; readonly prefix: string; readonly caPem?: string };
  /** Also measure how many packets are lost. */
  readonly measuresLoss?: boolean;
  /** Measure the size of packets also under a tight bandwidth limit. */
  readonly measuresSize?: boolean;
  /** Which backends to try if there are more than `count`. Absent: all. */
  readonly sample?: { readonly first: number; readonly count: number };
  /** How many tasks of the client's service have no path. */
  readonly otherClients?: number;
  /** The connection is that of the real client. */
  readonly isWatched?: boolean;
};

/** What follows from a PathSpec. It is a class, because a spread loses the private member: only `pathOf` can change a path. */
declare class Derived {
  private readonly isCurrent: true;
  readonly client: Party;
  /** The target for people, with its port. */
  readonly text: string;
  /** Where the client connects to, as a name or an address. */
  readonly host: string;
  readonly port: number;
  /** The loopback address that the target stands for. */
  readonly loopback: string | undefined;
  /** The client has the interfaces of its node. */
  readonly usesNode: boolean;
  /** The connection is known only from its trace, and not from a socket of ours. */
  readonly isObserved: boolean;
  /** The node at which the packets meet a published port or enter an overlay. */
  readonly entry: Node | undefined;
  /** The port that leads to the target: nodes reach services only by these, and each node accepts connections to them. */
  readonly published: Published | undefined;
  /** The service behind the target, and its tasks that are not removed yet. */
  readonly service: Service | undefined;
  readonly tasks: readonly Task[];
  /** The running tasks that should accept the connection. */
  readonly allBackends: readonly Task[];
  /** How many of them this client can get. */
  readonly eligible: number;
  /** Those of these that are tried. */
  readonly backends: readonly Task[];
  readonly backendPort: number;
  /** The programs that should accept the connection. */
  readonly servers: readonly Server[];
  /** More than the number of its port says that the target speaks HTTP. */
  readonly isKnownHttp: boolean;
  /** The page to ask for, if the target seems to speak HTTP. Other protocols get no bytes. */
  readonly page: string | undefined;
  /** The value of the header `Host`. */
  readonly authority: string;
}

export type Path = PathSpec & Derived;

/** A trace watches at most 64 tasks. */
export const MOST_BACKENDS = 48;
const HTTP_PORTS = [80, 8000, 8080];

/** Sorts the items so that each group has one before any has two. */
export const spread = <T>(items: readonly T[], groupOf: (item: T) => unknown): T[] =>
  [...Map.groupBy(items, groupOf).values()]
    .flatMap((group) => [...group.entries()])
    .sort(([a], [b]) => a - b)
    .map(([, item]) => item);

export const hasAddress = (node: Node, address: string): boolean =>
  hasNodeAddress(node, address) || (node.description?.addresses ?? []).some((prefix) => contains(prefix, address));

const usesNode = (cluster: view.ClusterView, { task }: Client): boolean =>
  task === undefined || view.isOnHostNetwork(cluster, task);

/** The node that has this address for the client. Several may have one, so the client's node comes first. */
export const nodeAt = (cluster: view.ClusterView, address: string, client?: Client): Node | undefined => {
  if (isLoopback(address) && !(client && usesNode(cluster, client))) return undefined;
  const holder = cluster.nodes.find((each) => view.floatingOn(each).includes(address));
  return holder ?? [client?.node ?? [], cluster.nodes].flat().find((each) => hasAddress(each, address));
};

const nodeAddress = ({ to, client }: PathSpec, node: Node): string => {
  if (isAddress(to.host)) return to.host;
  // Only nodes reach a node behind NAT through its tunnel.
  return client.outside === undefined ? (node.status?.addr ?? "") : advertisedAddress(node);
};

const publishedFor = (spec: PathSpec): Published | undefined => {
  const { cluster, client, to, end } = spec;
  if (end.kind === "outside" || (end.kind === "tasks" && (!usesNode(cluster, client) || isAddress(to.host))))
    return undefined;
  const ports = publishedPorts(cluster).filter(({ port }) => isPort(port, to.protocol));
  if (end.kind === "tasks") {
    const own = ports.filter(({ service, tasks }) =>
      service ? service.id === end.service?.id : tasks[0]?.id === end.tasks[0]?.id,
    );
    return own.find(({ port }) => port.target === to.port) ?? own.find(({ port }) => port.published === to.port);
  }
  const address = nodeAddress(spec, end.node);
  const numbered = ports.filter(({ port }) => port.published === to.port && sameHostIp(port.hostIp, address));
  const isHere = ({ port, tasks }: Published): boolean =>
    port.mode !== PortMode.HOST || tasks.some((task) => task.nodeId === end.node.id && isStarted(task));
  const isOfHost = end.node.description?.hostPorts.some((used) => used.port === to.port && isPort(used, to.protocol));
  return numbered.find(isHere) ?? (isOfHost ? undefined : numbered[0]);
};

const destinationOf = (spec: PathSpec, published: Published | undefined): Pick<Target, "host" | "port"> => {
  const { client, to, end } = spec;
  if (end.kind === "node") return { host: nodeAddress(spec, end.node), port: to.port };
  if (published === undefined) return { host: to.host, port: to.port };
  return { host: published.port.hostIp || (client.node?.status?.addr ?? ""), port: published.port.published };
};

const backendsOf = (
  { cluster, client, end, sample }: PathSpec,
  published: Published | undefined,
  entry: Node | undefined,
) => {
  const { service, tasks = [] } = published ?? (end.kind === "tasks" ? end : {});
  const allBackends = tasks
    .filter((task) => (isStandalone(task) ? isStarted(task) : acceptsByName(task, published ? undefined : service)))
    .filter(({ nodeId }) => published?.port.mode !== PortMode.HOST || nodeId === entry?.id);
  let eligible: readonly Task[] = allBackends;
  if (service && published) eligible = behindPort(service, allBackends, entry?.id ?? "", client.task, cluster.nodes);
  else if (service && client.task) eligible = behindVirtualIps(service, allBackends, client.task, cluster.nodes);
  const found = { service, tasks, allBackends, eligible: eligible.length, backends: eligible };
  if (sample === undefined || eligible.length <= sample.count) return found;
  const ordered = spread(eligible, ({ nodeId }) => nodeId);
  return {
    ...found,
    backends: Array.from({ length: sample.count }, (_, i) => ordered[(sample.first + i) % ordered.length]!),
  };
};

export const taskParty = (cluster: view.ClusterView, task: Task): Party =>
  partyOf({ name: task.name, task, node: view.nodeOf(cluster, task) });

const serversOf = (
  path: PathSpec & Pick<Derived, "backends" | "published" | "loopback" | "host">,
  port: number,
): Server[] => {
  const { cluster, client, end, to, backends, published, loopback } = path;
  if (to.protocol === "icmp") return [];
  if (!published && end.kind === "node") return [partyOf({ name: end.name, node: end.node, port, address: path.host })];
  if (loopback && client.task && !published) return [partyOf({ ...client, port, address: loopback })];
  return backends.map((task) => {
    const networks = client.task && !published ? view.commonNetworks(cluster, client.task, task) : [];
    const own = view.addressesOn(task, networks);
    const address = own.includes(to.host) ? to.host : own.find((each) => each.includes(":") || !to.host.includes(":"));
    return { ...taskParty(cluster, task), port, address };
  });
};

export const pathOf = (spec: PathSpec): Path => {
  const { cluster, client, to, end, httpPath } = spec;
  const published = publishedFor(spec);
  const entry = end.kind === "node" ? end.node : client.node;
  const loopback = [to.host.replace(/^localhost$/i, "127.0.0.1")].find(isLoopback);
  const path = {
    ...spec,
    ...destinationOf(spec, published),
    ...backendsOf(spec, published, entry),
    published,
    loopback,
  };
  const backendPort = published?.port.target ?? to.port;
  const healthCheck = path.backends[0]?.spec?.container?.health?.test.join(" ") ?? "";
  const checksPort = `http://(localhost|127\\.0\\.0\\.1)${backendPort === 80 ? "(:80)?" : `:${backendPort}`}(?![:\\w])`;
  const isKnownHttp = Boolean(httpPath) || new RegExp(checksPort).test(healthCheck);
  const isHttp = to.protocol === "tcp" && spec.tls !== "required" && (isKnownHttp || HTTP_PORTS.includes(backendPort));
  const derived: Omit<Path, "isCurrent"> = {
    ...{ ...path, entry, backendPort, isKnownHttp },
    client: partyOf(client),
    text: targetText(to),
    usesNode: usesNode(cluster, client),
    isObserved: spec.isWatched || client.outside !== undefined,
    servers: serversOf(path, backendPort),
    page: isHttp ? httpPath || "/" : undefined,
    authority: spec.forwards?.host ?? withPort(path.host, path.port).replace(/:80$/, ""),
  };
  return derived as Path;
};

/** The same path with a node as its client. */
export const fromNode = (path: Path, node = path.client.node): Path =>
  pathOf({ ...path, client: { name: view.nodeNamed(path.cluster, node?.id ?? ""), node } });

/** The same path to an address of a node. Undefined if no node has it. */
export const toNodeAt = (path: Path, host: string | undefined): Path | undefined => {
  const node = host === undefined ? undefined : nodeAt(path.cluster, host, path.client);
  const end = node && ({ kind: "node", name: view.nodeNamed(path.cluster, node.id), node } as const);
  return end && pathOf({ ...path, to: { ...path.to, host: host! }, end });
};
