// Why a published port does not lead to the target.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { listeners } from "#diagnosis/paths/causes/server/sockets.ts";
import {
  addressesOfTask,
  isOnHostNetwork,
  networksOfTask,
  nodeNamed,
  subnetWith,
} from "#diagnosis/paths/model/cluster-view.ts";
import type { Evidence } from "#diagnosis/paths/model/evidence.ts";
import { type Path, pathOf } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { isPort, type Published, publishedPorts } from "#diagnosis/paths/model/published-ports.ts";
import { named } from "#diagnosis/paths/model/words.ts";
import { familyOf, isAddress, isLoopback } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { PortMode } from "#proto/gen/types.ts";
import { nodeName, objectName, specName } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";
import { hasAddress, portDefaults, portsConflict, portText } from "#specs/network/ports.ts";

const declareCause = causesIn("Networks, ports and tasks");

/** The program of the host that listens on the published port. */
const hostListener = (
  { path: { to, host, entry }, nodeSockets }: Evidence,
  { port }: Published,
): string | undefined => {
  const sockets = nodeSockets?.server?.sockets.filter(({ udp }) => udp === (to.protocol === "udp")) ?? [];
  const fitting = sockets.filter(({ address }) => ["0.0.0.0", "::", host].includes(address));
  const running = fitting.flatMap(({ processes }) => processes).find(({ agent }) => !agent);
  if (running !== undefined) return `${running.name} (pid ${running.pid})`;
  const reported = entry?.description?.hostPorts.find((used) =>
    portsConflict({ ...used, published: used.port }, portDefaults(port)),
  );
  return reported && (reported.owner || "another program");
};

export const portTaken = declareCause({
  code: "port_taken",
  meaning: "A program or container of the node has the published port, and may answer in place of the service.",
  find(evidence: Evidence) {
    const { cluster, published, entry: node } = evidence.path;
    if (published === undefined || node === undefined) return undefined;
    const port = portDefaults(published.port);
    const here = cluster.tasks.filter((task) => task.nodeId === node.id && isStarted(task));
    const isShared = published.service !== undefined && port.mode !== PortMode.HOST;
    const container = isShared && here.find((task) => task.ports.some((own) => portsConflict(own, port)));
    const holder = container ? `container ${container.name}` : hostListener(evidence, published);
    if (holder === undefined) return undefined;
    // A node describes itself again whenever it fails to bind a port, and when it succeeds later.
    if (!isShared || (!container && node.description?.portErrors.length === 0))
      return {
        reason: `${holder} of the host listens on the port that ${published.name} publishes`,
        remedy: "",
        isNote: true,
      };
    const reason = `${holder} uses port ${portText(port)} on ${nodeName(node)}, so connections to it don't reach the service`;
    const remedy = "Stop it there, connect to another node, or publish another port";
    return { place: { node: nodeName(node) }, subject: portText(port), reason, remedy };
  },
});

const ifSwapped = ({ port: { published, target } }: Published): string =>
  `If the numbers in ${published}:${target} are swapped, publish ${target}:${published}: the node's port comes first`;

type Words = readonly [reason: string, remedy: string];

/** Why a node has nothing on a port, by the published port that comes closest. */
const nothingAtNode = ({ cluster, to, end, host, entry }: Path, wanted: string): Words => {
  const all = publishedPorts(cluster);
  const numbered = all.filter(({ port }) => port.published === to.port);
  const bound = numbered.find(({ port }) => isPort(port, to.protocol));
  if (bound !== undefined) {
    const { hostIp } = bound.port;
    const only = `${bound.name} publishes port ${wanted} only at the address ${hostIp}`;
    if (!cluster.nodes.some(({ description }) => hasAddress(description?.addresses, hostIp)))
      return [
        `${only}, which no node has`,
        "Give the node that address, or publish the port on 0.0.0.0 with --allow-opening",
      ];
    const connect = isLoopback(hostIp)
      ? "Only programs of that node can connect to that address. For others,"
      : "Connect to that address, or";
    return [`${only}, and not at ${host}`, `${connect} publish the port on 0.0.0.0 with --allow-opening`];
  }
  if (numbered[0] !== undefined) {
    const { name, port } = numbered[0];
    const remedy = `Use that protocol, or publish ${to.port}:${port.target}/${to.protocol} too`;
    return [`${name} publishes port ${portText(portDefaults(port))}, but not ${wanted}`, remedy];
  }
  const isGateway = cluster.networks.some(({ subnets }) => subnets.some(({ gateway }) => gateway === host));
  // The user may not know that a node has this address.
  if (host !== entry?.status?.addr && !isLoopback(host) && !isGateway)
    return [
      `${host} is an address of ${end.name} itself, where port ${wanted} is not published and no program listens on it`,
      `If another machine is meant, remove the address from ${end.name} (see \`ip addr\`). Otherwise publish the port`,
    ];
  const onHosts = cluster.tasks.filter(
    (task) => task.nodeId !== entry?.id && isStarted(task) && isOnHostNetwork(cluster, task),
  );
  const hosts = named(onHosts.slice(0, 3).map((task) => `${task.name} on ${nodeNamed(cluster, task.nodeId)}`));
  const elsewhere = hosts && `. Containers on the network host have their ports only on their own node: ${hosts}`;
  const reason = `port ${wanted} is not published by any service or container, and no program on ${end.name} listens on it${elsewhere}`;
  const publish = `\`tsctl service update --publish-add ${to.port}:PORT SERVICE\`, or run a standalone container again with \`--publish ${to.port}:PORT\``;
  const inner = all.filter(({ port }) => port.target === to.port && isPort(port, to.protocol)).slice(0, 3);
  if (inner.length === 0) return [reason, `Publish it: ${publish}`];
  // Hardly anybody publishes a high port under a low number and then connects to the high one.
  const swapped = inner.find(({ port }) => port.published < port.target);
  const choices = named(inner.map(({ name, port }) => `${name} publishes its port ${to.port} as ${port.published}`));
  return [
    reason,
    `If you mean one of these, connect to its published port: ${choices}${swapped ? `. ${ifSwapped(swapped)}` : ""}. Otherwise publish the port: ${publish}`,
  ];
};

/** The kernel forwards a connection only within its family, and never from ::1. */
const wrongFamily = ({ cluster, to, host, allBackends }: Path, { name, port }: Published): Problem | false => {
  if (!isAddress(host) || allBackends.length === 0 || allBackends.some((task) => isOnHostNetwork(cluster, task)))
    return false;
  const [wanted, families] = [`${port.published}/${to.protocol}`, allBackends.flatMap(addressesOfTask).map(familyOf)];
  const subject = `${name} ${wanted} ${host}`;
  if (host === "::1") {
    const reason = `${name} publishes port ${wanted}, but not at ::1, because Linux forwards no packets from the IPv6 loopback address`;
    return { subject, reason, remedy: "Connect to 127.0.0.1, or to an address of the node" };
  }
  const reason = `${name} publishes port ${wanted} only for IPv${families[0]}, because it has no IPv${familyOf(host)} address`;
  const remedy = `Connect by IPv${families[0]}, or run it on a network with IPv${familyOf(host)}`;
  return families.length > 0 && !families.includes(familyOf(host)) && { subject, reason, remedy };
};

/** A node connects to a container or service, by its name or by an address to which the node has no route. */
const notForNodes = (path: Path, wanted: string): Problem | undefined => {
  const { cluster, client, to, end, service, tasks } = path;
  if (!path.usesNode || tasks.some((task) => isOnHostNetwork(cluster, task))) return undefined;
  const network = isAddress(to.host) ? cluster.networks.find((each) => subnetWith(each, to.host)) : undefined;
  if (network === undefined) {
    const [name, mapping] = [specName(service?.spec) || end.name, `${to.port}:${to.port}`];
    const reason = `${client.name} can reach containers only by published ports, and port ${wanted} of ${name} is not published`;
    const remedy = service
      ? `Publish it: \`tsctl service update --publish-add ${mapping} ${name}\``
      : `Run the container with \`--publish ${mapping}\``;
    return { subject: `${name} ${wanted}`, reason, remedy };
  }
  const { spansNodes, isPerNode } = driverProperties(network.spec?.driver);
  const members = tasks.filter((task) => networksOfTask(cluster, task).some((each) => subnetWith(each, to.host)));
  if (!spansNodes && members.some(({ nodeId }) => !isPerNode || nodeId === client.node?.id)) return undefined;
  const byName = pathOf({ ...path, to: { ...to, host: end.name } }).published;
  const task = tasks.find(isStarted);
  const node = task ? nodeNamed(cluster, task.nodeId) : "a node";
  return {
    subject: `${to.host} ${to.port}`,
    reason: `${to.host} is the address of ${end.name} in the ${network.spec?.driver} network ${objectName(network)}, which exists only ${isPerNode ? `on ${node}` : "for its containers"}. ${client.name} can reach it only by published ports`,
    remedy: byName ? `Connect to port ${byName.port.published} of ${node}` : `Publish the port, and connect to ${node}`,
  };
};

export const portNotPublished = declareCause({
  code: "port_not_published",
  meaning: "No port is published with this number, protocol, address or IP version. None ever is at `::1`.",
  find({ path, nodeSockets }: Evidence) {
    const { cluster, to, end, published } = path;
    const wanted = `${to.port}/${to.protocol}`;
    if (published !== undefined) return wrongFamily(path, published);
    if (end.kind === "tasks") return notForNodes(path, wanted);
    if (to.protocol === "icmp" || nodeSockets?.outcome !== "answered") return undefined;
    // The agent has a socket on each published port, at the port's address.
    const reserved = publishedPorts(cluster).flatMap(({ port }) => (port.published === to.port && port.hostIp) || []);
    if (listeners(nodeSockets, path, to.port).some(({ address }) => !reserved.includes(address))) return undefined;
    const [reason, remedy] = nothingAtNode(path, wanted);
    return { place: { node: end.name }, subject: wanted, reason, remedy };
  },
});

const portOnOtherNode = declareCause({
  code: "port_on_other_node",
  meaning: "The port is published in mode `host`, and no task runs on this node.",
  find({ cluster, to, entry }: Path, { name, service, tasks, port }: Published) {
    const running = tasks.filter(isStarted);
    if (port.mode !== PortMode.HOST || running.length === 0 || running.some(({ nodeId }) => nodeId === entry?.id))
      return undefined;
    const target = `${port.target}${to.protocol === "tcp" ? "" : `/${to.protocol}`}`;
    const mapping = `${port.published}:${target}`;
    // A number that the cluster has chosen is not in the spec.
    const isChosen = service?.spec?.ports.some((each) => each.published === 0 && each.target === port.target);
    const everywhere = `, or publish it on all nodes: \`tsctl service update --publish-rm ${isChosen ? target : mapping} --publish-add ${mapping} ${name}\``;
    const reason = `${name} publishes port ${to.port}/${to.protocol} in mode host, so only on ${named(running.map(({ nodeId }) => nodeNamed(cluster, nodeId)))}`;
    return {
      subject: `${name} ${to.port}/${to.protocol}`,
      reason,
      remedy: `Connect there${service ? everywhere : ""}`,
    };
  },
});

export const publishedPort = (evidence: Evidence): Problem | string | undefined => {
  const { published, to, backendPort } = evidence.path;
  const leads =
    published && `port ${published.port.published}/${to.protocol} leads to port ${backendPort} of ${published.name}`;
  return (published && portOnOtherNode(evidence.path, published)) ?? portNotPublished(evidence) ?? leads;
};

/** The remedy for a container that connects to another one on its published port, or for a wrong target port. */
export const mistakenPort = ({ cluster, to, end, service, published }: Path): string | undefined => {
  if (published !== undefined) {
    const { name, port } = published;
    const remedy = `${name} publishes ${port.published}:${port.target}, as NODE_PORT:CONTAINER_PORT. Correct that, or let the program listen on ${port.target} (see its log)`;
    return port.published < port.target ? `${remedy}. ${ifSwapped(published)}` : remedy;
  }
  const own = publishedPorts(cluster).filter(({ name }) => name === (specName(service?.spec) || end.name));
  const found = own.find(({ port }) => port.published === to.port && port.target !== to.port);
  return (
    found && `Connect to port ${found.port.target}: ${to.port} is the published port, which exists only on the nodes`
  );
};
