// The network namespaces of a cluster: their names for people, and what addresses and links mean in them.

import {
  type ClusterView,
  floatingOn,
  networkNamed,
  nodeNamed,
  withoutLength,
} from "#diagnosis/paths/model/cluster-view.ts";
import type { Place } from "#diagnosis/paths/model/diagnosis.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { bridgeName, egressName } from "#net/model/ifname.ts";
import type { Probe, ProbeKind } from "#proto/gen/control.ts";
import { StationQuery } from "#proto/gen/station.ts";
import type { Network, NetworkAttachment, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";

/** A task's interface on a network. */
export type Endpoint = { readonly task: Task; readonly attachment: NetworkAttachment; readonly network: Network };

const endpointsOf = ({ networks }: ClusterView, task: Task): Endpoint[] =>
  task.attachments.flatMap((attachment) =>
    networks.filter(({ id }) => id === attachment.networkId).map((network) => ({ task, attachment, network })),
  );

export const hasAddress = ({ ipv4, ipv6 }: NetworkAttachment, address: string): boolean =>
  address !== "" && [ipv4, ipv6].map(withoutLength).includes(address);

const KNOWN = new WeakMap<ClusterView, Map<string, Namespace>>();

/** There is one object for each namespace, so `===` compares them. `kind` and `id` are those of a TracePlace. */
export const namespaceOf = (cluster: ClusterView, nodeId: string, { kind = "host", id = "" } = {}): Namespace => {
  const known = KNOWN.get(cluster) ?? KNOWN.set(cluster, new Map()).get(cluster)!;
  const key = `${nodeId} ${id}`;
  return known.get(key) ?? known.set(key, new Namespace(cluster, nodeId, kind, id)).get(key)!;
};

export const namespaceOfTask = (cluster: ClusterView, { nodeId, id }: Task): Namespace =>
  namespaceOf(cluster, nodeId, { kind: "task", id });

export class Namespace {
  readonly cluster: ClusterView;
  readonly nodeId: string;
  /** "host", "overlay" or "task" */
  readonly kind: string;
  /** Of the network or task. */
  readonly id: string;
  readonly place: Place;
  /** "web.1", "node1", or "the namespace of network front on node1". */
  readonly name: string;
  /** The name with its preposition. */
  readonly where: string;
  /** Only a task has them. */
  readonly endpoints: readonly Endpoint[];
  /** The fields of a probe that is sent from here. For an overlay, its host sends it. */
  readonly sender: Partial<Probe>;

  constructor(cluster: ClusterView, nodeId: string, kind: string, id: string) {
    const node = nodeNamed(cluster, nodeId);
    const task = cluster.tasks.find((each) => each.id === id);
    this.cluster = cluster;
    this.nodeId = nodeId;
    this.kind = kind;
    this.id = id;
    this.place = kind === "task" ? { node, task: task?.name ?? id } : { node };
    const ofOverlay = `the namespace of network ${networkNamed(cluster, id)} on ${node}`;
    this.name = kind === "overlay" ? ofOverlay : (this.place.task ?? node);
    this.where = `${kind === "host" ? "on" : "in"} ${this.name}`;
    this.endpoints = task ? endpointsOf(cluster, task) : [];
    this.sender = kind === "task" ? { taskId: id } : { nodeId };
  }

  /** The namespace of its node. */
  get host(): Namespace {
    return namespaceOf(this.cluster, this.nodeId);
  }

  /** The probe that reads its state. */
  query(kind: ProbeKind, about: Partial<StationQuery>): Partial<Probe> {
    const vni = this.cluster.networks.find(({ id }) => id === this.id)?.vni ?? 0;
    return { ...this.sender, kind, station: StationQuery.fromPartial({ ...about, vni }) };
  }

  /** A problem at this place. `subject`: see Problem. */
  problem(subject: string, reason: string, remedy: string): Problem {
    return { reason, remedy, place: this.place, subject: this.kind === "overlay" ? `${this.id} ${subject}` : subject };
  }

  /** The endpoint that an address means here. Subnets can overlap, and each node has its own copy of a bridge network. */
  endpointWith(address: string): Endpoint | undefined {
    const near = [this.id, ...this.endpoints.map(({ network }) => network.id)];
    const found = this.cluster.tasks
      .filter((task) => isStarted(task) && task.attachments.some((each) => hasAddress(each, address)))
      .flatMap((task) => endpointsOf(this.cluster, task))
      .filter(({ attachment }) => hasAddress(attachment, address))
      .filter(({ task, network }) => task.nodeId === this.nodeId || !driverProperties(network.spec?.driver).isPerNode);
    const isVisible = ({ network: { vni, spec } }: Endpoint): boolean => vni === 0 || spec?.ingress === true;
    return found.find(({ network }) => near.includes(network.id)) ?? found.find(isVisible);
  }

  /** The node or task that has an address. */
  ownerOf(address: string): Namespace | undefined {
    const node = this.cluster.nodes.find(
      (each) => [each.status?.addr, each.tunnel?.address, ...floatingOn(each)].includes(address) && !each.status?.left,
    );
    if (node !== undefined) return namespaceOf(this.cluster, node.id);
    const endpoint = this.endpointWith(address);
    return endpoint && namespaceOfTask(this.cluster, endpoint.task);
  }

  /** The namespace with the bridge of a network on this node. For a network on a LAN, that with its parent interface. */
  bridgeOf({ id, vni }: Network): Namespace {
    return vni === 0 ? this.host : namespaceOf(this.cluster, this.nodeId, { kind: "overlay", id });
  }

  /** The network behind a gateway link of a host. */
  networkBehind(link: string): Network | undefined {
    return this.cluster.networks.find((network) => {
      if (network.vni !== 0) return egressName(network.vni) === link;
      return (bridgeOptions(network.spec?.options ?? {}).name || bridgeName(network.id, objectName(network))) === link;
    });
  }
}
