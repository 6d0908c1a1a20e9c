// What the managers know about the names and networks of the two ends.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import {
  commonNetworks,
  isOnHostNetwork,
  meetingNetworks,
  networksOfTask,
  nodeNamed,
  subnetWith,
} from "#diagnosis/paths/model/cluster-view.ts";
import { similarName } from "#diagnosis/paths/model/ends.ts";
import type { Evidence } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { connectCommand, named } from "#diagnosis/paths/model/words.ts";
import { type Family, familyOf, isAddress, isLoopback } from "#net/model/cidr.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Network } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";

const declareCause = causesIn("Networks, ports and tasks");

const namesOf = (networks: readonly Network[]): string => named(networks.map(objectName));

export const connectClient = ({ client }: Path, network = "NETWORK"): string =>
  connectCommand(network, client.task?.serviceName, client.name);

export const unknownTarget = declareCause({
  code: "unknown_target",
  meaning: "No service, alias, container or node has the target's name.",
  find({ path: { cluster, end, to }, connect }: Evidence) {
    // A word or a task such as "web.1" is meant for the cluster, unless the hosts file or a search domain knows it.
    const isClusterName = /^[^.:]+(\.\d+)?$/.test(to.host) && !/^[\d.]+$/.test(to.host);
    if (connect?.addresses.length || end.kind !== "outside" || !isClusterName) return undefined;
    const similar = similarName(cluster, to.host);
    const remedy = similar === undefined ? "Find the name with `tsctl service ls`" : `Did you mean ${similar}?`;
    return { subject: to.host, reason: `there is no service, alias, container or node called "${to.host}"`, remedy };
  },
});

export const noWayOut = declareCause({
  code: "no_way_out",
  meaning: "The client is on no network, or only on internal ones, and the target is outside of them.",
  find({ path, connect }: Evidence) {
    const { cluster, client, end } = path;
    if (path.usesNode || end.kind === "tasks") return undefined;
    const [own, address = ""] = [networksOfTask(cluster, client.task!), connect?.addresses[0]];
    const isNear = isAddress(address) && (isLoopback(address) || own.some((network) => subnetWith(network, address)));
    if (isNear || own.some(({ spec }) => !spec?.internal)) return undefined;
    const state =
      own.length === 0 ? "on no network" : `only on internal networks (${namesOf(own)}), which lead nowhere else`;
    const remedy = `Add another network${own.length === 0 ? "" : ", with --allow-opening"}: ${connectClient(path)}`;
    return { subject: client.task!.serviceName || client.name, reason: `${client.name} is ${state}`, remedy };
  },
});

const targetOnHostNetwork = declareCause({
  code: "target_on_host_network",
  meaning: "The target is on the network `host`, so it has no name and no address of its own.",
  find({ cluster, tasks, end }: Path) {
    const task = tasks.find((each) => isStarted(each) && isOnHostNetwork(cluster, each));
    const reason = `${task?.name} uses the interfaces of its node, so it has no name and no address of its own`;
    return task && { subject: end.name, reason, remedy: `Connect to ${nodeNamed(cluster, task.nodeId)} instead` };
  },
});

/** The networks on which the target is, also while it has no tasks. */
const targetNetworks = ({ cluster, service, tasks }: Path): Network[] => {
  const ofTasks = tasks.flatMap(({ attachments }) => attachments.map(({ networkId }) => networkId));
  if (service === undefined || (tasks.length === 1 && ofTasks.length > 0)) return meetingNetworks(cluster, ofTasks);
  return meetingNetworks(cluster, service.spec?.task?.networks.map(({ target }) => target) ?? []);
};

/** How to put both ends on one network. Tasks can move, so a network of one node does not connect services. */
const connectEnds = (path: Path, own: readonly Network[], others: readonly Network[]): string => {
  const client = { name: path.client.name, service: path.client.task?.serviceName };
  const target = { name: path.end.name, service: specName(path.service?.spec) };
  const nodes = new Set([path.client.task, ...path.tasks].map((task) => task?.nodeId));
  const stayTogether = !client.service && !target.service && nodes.size === 1;
  const joinings = [
    ...others.map(({ spec }) => ({ spec, ...client })),
    ...own.map(({ spec }) => ({ spec, ...target })),
  ];
  const useful = joinings.filter(({ spec }) => stayTogether || !driverProperties(spec?.driver).isPerNode);
  const possible = useful.find(
    ({ spec, service }) => service || !driverProperties(spec?.driver).spansNodes || spec?.attachable,
  );
  if (possible) return `Connect them: ${connectCommand(specName(possible.spec), possible.service, possible.name)}`;
  if (useful[0] === undefined) return `Connect them: ${connectClient(path)}`;
  return `Only services can join ${specName(useful[0].spec)}, because it is not attachable. Run ${useful[0].name} as a service`;
};

/** Whether routers can lead to the addresses of a network. */
const isRoutable = ({ spec }: Network, family: Family): boolean =>
  driverProperties(spec?.driver).needsParent ||
  bridgeOptions(spec?.options ?? {})[`gatewayModeIpv${family}`] === "routed";

const noCommonNetwork = declareCause({
  code: "no_common_network",
  meaning: "The two share no network, or the client uses the target's address on a network that it is not on.",
  find(path: Path, own: readonly Network[], others: readonly Network[], common: readonly Network[]) {
    const { client, to, end } = path;
    const owner = client.task!.serviceName || client.name;
    if (common.length === 0) {
      const reason = `${client.name} and ${end.name} have no network in common: ${client.name} is on ${namesOf(own) || "none"}, ${end.name} is on ${namesOf(others) || "none"}`;
      return { subject: `${owner} ${end.name}`, reason, remedy: connectEnds(path, own, others) };
    }
    const hasTarget = (network: Network): unknown => isAddress(to.host) && subnetWith(network, to.host);
    const other = others.find(hasTarget);
    if (other === undefined || common.some(hasTarget) || isRoutable(other, familyOf(to.host))) return undefined;
    const reason = `${to.host} is the address of ${end.name} on ${objectName(other)}, where ${client.name} is not`;
    return {
      subject: `${owner} ${to.host}`,
      reason,
      remedy: `Connect to ${end.name} by name, or to its address on ${namesOf(common)}`,
    };
  },
});

const networkOfOneNode = declareCause({
  code: "network_of_one_node",
  meaning: "The two share a bridge network, but not a node.",
  find({ cluster, client, tasks }: Path, { spec }: Network) {
    const others = tasks.filter((task) => isStarted(task) && task.id !== client.task!.id);
    const apart = others.find((task) => commonNetworks(cluster, client.task!, task).length === 0);
    if (apart === undefined) return undefined;
    const reason = `network ${specName(spec)} has driver ${spec?.driver}, which does not connect ${client.name} on ${client.place.node} with ${apart.name} on ${nodeNamed(cluster, apart.nodeId)}`;
    return { subject: specName(spec), reason, remedy: "Use a network with driver overlay" };
  },
});

export const commonNetwork = ({ path }: Evidence): Problem | string | undefined => {
  if (path.usesNode || path.end.kind !== "tasks") return undefined;
  const [own, others] = [networksOfTask(path.cluster, path.client.task!), targetNetworks(path)];
  // A container that is not running has left its networks.
  if (others.length === 0 && !path.tasks.some(isStarted)) return undefined;
  const common = own.filter((network) => others.includes(network));
  const apart = targetOnHostNetwork(path) ?? (common[0] && networkOfOneNode(path, common[0]));
  return apart ?? noCommonNetwork(path, own, others, common) ?? `both are on ${namesOf(common)}`;
};
