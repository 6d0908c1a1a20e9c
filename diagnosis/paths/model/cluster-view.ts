// What the managers know about the tasks and networks of a cluster, with the questions that the commands of `tsctl net`
// ask about it.

import { contains } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { TrustedProxies } from "#proto/gen/route.ts";
import type { Network, Node, Service, Task } from "#proto/gen/types.ts";
import { nodeName, objectName, specName, stackOf } from "#proto/model/object-names.ts";
import { isProxyId } from "#proto/model/route.ts";
import { type Party, PROXY_PARTY } from "#specs/policy/verdict.ts";
import { workloadIdOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

export type ClusterView = {
  readonly nodes: readonly Node[];
  readonly networks: readonly Network[];
  readonly services: readonly Service[];
  readonly tasks: readonly Task[];
  /** The UDP port of overlay networks. Encrypted ones use the next two. */
  readonly dataPathPort: number;
  readonly trustedProxies?: TrustedProxies | undefined;
};

/** The name of a service in its stack file. */
export const shortName = (service: Service): string => {
  const name = specName(service.spec);
  const prefix = `${stackOf(service)}_`;
  return prefix !== "_" && name.startsWith(prefix) ? name.slice(prefix.length) : name;
};

export const withoutLength = (cidr: string): string => cidr.split("/")[0]!;

export const subnetWith = ({ subnets }: Network, address: string): Network["subnets"][number] | undefined =>
  subnets.find(({ subnet }) => subnet !== "" && contains(subnet, address));

export const nodeOf = ({ nodes }: ClusterView, task: Task): Node | undefined =>
  nodes.find(({ id }) => id === task.nodeId);

export const floatingOn = ({ description }: Node): readonly string[] => description?.floating?.addresses ?? [];

export const nodeNamed = ({ nodes }: ClusterView, id: string): string =>
  nodeName(nodes.find((node) => node.id === id) ?? { id });

export const networkNamed = ({ networks }: ClusterView, id: string): string => {
  const network = networks.find((known) => known.id === id);
  return network === undefined ? id : objectName(network);
};

/** The ids of the networks on which a task and others can have a connection. Published ports use the ingress network. */
export const meetingNetworks = (cluster: ClusterView, networkIds: readonly string[]): Network[] =>
  cluster.networks.filter(
    ({ id, spec }) => networkIds.includes(id) && !spec?.ingress && driverProperties(spec?.driver).interfaces === "own",
  );

export const networksOfTask = (cluster: ClusterView, { attachments }: Task): Network[] =>
  meetingNetworks(
    cluster,
    attachments.map(({ networkId }) => networkId),
  );

/** Whether the container uses the interfaces of its node (network `host`). */
export const isOnHostNetwork = ({ networks }: ClusterView, { attachments }: Task): boolean =>
  attachments.some(
    ({ networkId }) =>
      driverProperties(networks.find(({ id }) => id === networkId)?.spec?.driver).interfaces === "node",
  );

/** The networks of which both tasks are members, if packets can pass between their nodes there. */
export const commonNetworks = (cluster: ClusterView, a: Task, b: Task): Network[] => {
  const ofB = new Set(b.attachments.map(({ networkId }) => networkId));
  return networksOfTask(cluster, a).filter(
    ({ id, spec }) => ofB.has(id) && (a.nodeId === b.nodeId || !driverProperties(spec?.driver).isPerNode),
  );
};

/** The addresses of a task on these networks, without prefix lengths. Those of IPv4 come first. */
export const addressesOn = ({ attachments }: Task, networks: readonly Network[]): string[] => {
  const found = attachments.filter(({ networkId }) => networks.some(({ id }) => id === networkId));
  return [...found.map(({ ipv4 }) => ipv4), ...found.map(({ ipv6 }) => ipv6)].filter(Boolean).map(withoutLength);
};

export const addressOn = (task: Task, networks: readonly Network[]): string | undefined =>
  addressesOn(task, networks)[0];

/** All addresses of a task, without prefix lengths. */
export const addressesOfTask = ({ attachments }: Task): string[] =>
  attachments.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).flatMap((text) => text.split("/")[0] || []);

/** A task as network policies see it. */
export const partyOfTask = (cluster: ClusterView, task: Task, address?: string): Party => {
  const at = address === undefined ? {} : { address };
  if (isProxyId(task.id)) return { ...PROXY_PARTY, ...at };
  if (isOnHostNetwork(cluster, task)) return { kind: "node", ...at };
  const owner = (task.networkOwner !== "" && cluster.tasks.find(({ id }) => id === task.networkOwner)) || task;
  const service = cluster.services.find(({ id }) => id === workloadIdOf(owner));
  const networkOf = (target: string): Network | undefined => cluster.networks.find(({ id }) => id === target);
  const attached = owner.attachments.map(({ networkId }) => networkId);
  const workload = service ? workloadOfService(service, networkOf, attached) : workloadOfContainer(owner, networkOf);
  return { kind: "workload", workload, ...at };
};
