// The node view: the desired state of this node and everything that the agent needs to know for it. It is stored on
// disk as one COMPLETE message, so that a restarted agent can continue while no manager is reachable.

import { crc32 } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import { readReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import {
  type Assignment,
  Assignments,
  Assignments_Kind,
  type Backend,
  type Drained,
  type EncryptionEpochs,
  type EncryptionPeer,
  type Endpoint,
  type FileData,
  type PublishedService,
  type ServiceEndpoint,
} from "#proto/gen/dispatcher.ts";
import type { AssignedFault } from "#proto/gen/fault.ts";
import type { FloatingAddresses } from "#proto/gen/floating.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { AddressOwner, GuardedNetwork, NodeAddresses, PortOwner } from "#proto/gen/policy_view.ts";
import type { TrustedProxies } from "#proto/gen/route.ts";
import type { RoutedService, ServedCertificate } from "#proto/gen/route_view.ts";
import type { TunnelPeer, TunnelSettings, VxlanSender } from "#proto/gen/tunnel.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import type { ViewKey } from "#proto/node-view/keys.ts";
import { backendsKey } from "#proto/node-view/keys.ts";
import { changesOf } from "#proto/node-view/network-items.ts";

/** Immutable. A map that a message does not change is the same object in the next view. */
export type View = {
  /** All assignments by key. The other maps contain the same items by kind. */
  readonly items: ReadonlyMap<ViewKey, Assignment>;
  /** By id. */
  readonly tasks: ReadonlyMap<string, Task>;
  /** By id. */
  readonly networks: ReadonlyMap<string, Network>;
  readonly endpoints: ReadonlyMap<ViewKey<"endpoint">, Endpoint>;
  readonly services: ReadonlyMap<ViewKey<"service">, ServiceEndpoint>;
  /** Services with ports that are published on every node (ingress). */
  readonly published: ReadonlyMap<ViewKey<"publish">, PublishedService>;
  /** By network and service (`backendsKey`), then by task id. */
  readonly backends: ReadonlyMap<string, ReadonlyMap<string, Backend>>;
  /** Like `backends`: the tasks that should run, but accept no connections for their service. */
  readonly unready: ReadonlyMap<string, ReadonlyMap<string, Backend>>;
  /** The epochs of the keys for encrypted networks. Has one item at most. */
  readonly encryption: ReadonlyMap<ViewKey<"encryption">, EncryptionEpochs>;
  /** Nodes with tasks on encrypted networks. */
  readonly peers: ReadonlyMap<ViewKey<"peer">, EncryptionPeer>;
  /** Tasks of this node that no longer get new connections, by id. */
  readonly drained: ReadonlyMap<string, Drained>;
  /** Secrets and configs, by id. */
  readonly files: ReadonlyMap<string, FileData>;
  readonly faults: ReadonlyMap<ViewKey<"fault">, AssignedFault>;
  /** The networks on which a workload has a policy, by id. */
  readonly guarded: ReadonlyMap<string, GuardedNetwork>;
  /** The tasks on these networks. */
  readonly owners: ReadonlyMap<ViewKey<"owner">, AddressOwner>;
  /** By id (`workloadIdOf`). They have only those labels that policies depend on. */
  readonly workloads: ReadonlyMap<string, Workload>;
  /** While the cluster has policies: the tasks of all nodes that publish ports in mode host. */
  readonly portOwners: ReadonlyMap<ViewKey<"ports">, PortOwner>;
  /** While the cluster has policies: all nodes, by id. */
  readonly nodes: ReadonlyMap<string, NodeAddresses>;
  /** Services with routes. Their `backends` are on the ingress network. */
  readonly routes: ReadonlyMap<ViewKey<"routes">, RoutedService>;
  /** By id. A saved view has none. */
  readonly certificates: ReadonlyMap<string, ServedCertificate>;
  /** Has one item at most. */
  readonly floating: ReadonlyMap<ViewKey<"floating">, FloatingAddresses>;
  /** Has one item at most. */
  readonly trusted: ReadonlyMap<ViewKey<"trusted">, TrustedProxies>;
  /** Has one item while the cluster has tunnels. */
  readonly tunnels: ReadonlyMap<ViewKey<"tunnels">, TunnelSettings>;
  /** While the cluster has tunnels: all nodes, by id. */
  readonly tunnelPeers: ReadonlyMap<string, TunnelPeer>;
  /** The nodes without a tunnel, by id. */
  readonly senders: ReadonlyMap<string, VxlanSender>;
  /** Sequence number of the last message. */
  readonly sequence: number;
  /** The view is from the agent's previous process, and no manager has confirmed it. */
  readonly isSaved?: true;
  /** That of this node. Only `withOwnSite` sets it. */
  readonly site?: string;
};

export const emptyView: View = {
  items: new Map(),
  tasks: new Map(),
  networks: new Map(),
  endpoints: new Map(),
  services: new Map(),
  published: new Map(),
  backends: new Map(),
  unready: new Map(),
  encryption: new Map(),
  peers: new Map(),
  drained: new Map(),
  files: new Map(),
  faults: new Map(),
  guarded: new Map(),
  owners: new Map(),
  workloads: new Map(),
  portOwners: new Map(),
  nodes: new Map(),
  routes: new Map(),
  certificates: new Map(),
  floating: new Map(),
  trusted: new Map(),
  tunnels: new Map(),
  tunnelPeers: new Map(),
  senders: new Map(),
  sequence: 0,
};

/**
 * Returns the view after `message`. Throws `internal` if a message is missing in between, so that the session restarts.
 */
export const applyAssignments = (view: View, message: Assignments): View => {
  const complete = message.kind === Assignments_Kind.COMPLETE;
  if (!complete && message.appliesTo !== view.sequence)
    throw new TswarmError(
      "internal",
      `assignments ${message.sequence} apply to ${message.appliesTo}, the view is at ${view.sequence}`,
    );
  const base = complete ? emptyView : view;
  const items = new Map(base.items);
  // Copy only the maps that the message changes. Users of the view compare the objects to detect changes.
  const parts = new Map<Part, Map<string, unknown>>();
  const part = (name: Part): Map<string, unknown> => {
    let map = parts.get(name);
    if (map === undefined) parts.set(name, (map = new Map<string, unknown>(base[name])));
    return map;
  };
  /** Keys of the services whose tasks have changed. */
  const changed = { backends: new Set<string>(), unready: new Set<string>() };
  const setBackend = (item: Item | undefined, present: boolean): void => {
    if (item?.$case !== "endpoint") return;
    const { networkId, serviceId, unreadyFor, taskId, slot, taskName, ipv4, ipv6, canaryShare, site } = item.value;
    if (!serviceId && !unreadyFor) return;
    const kind = serviceId ? "backends" : "unready";
    const key = backendsKey(networkId, serviceId || unreadyFor!);
    const byService = part(kind) as Map<string, ReadonlyMap<string, Backend>>;
    const previous = byService.get(key);
    // Copy the backends of a service only once per message.
    const isCopy = previous !== undefined && changed[kind].has(key);
    const backends = isCopy ? (previous as Map<string, Backend>) : new Map(previous);
    changed[kind].add(key);
    if (present)
      backends.set(taskId, {
        taskId,
        slot,
        taskName,
        ipv4,
        ipv6,
        ...(canaryShare !== undefined && { canaryShare }),
        ...(site && { site }),
      });
    else backends.delete(taskId);
    if (backends.size > 0) byService.set(key, backends);
    else byService.delete(key);
  };
  const put = new Set<ViewKey>();
  const changes = changesOf(items, message);
  for (const key of changes.remove) {
    const old = items.get(key)?.item;
    setBackend(old, false);
    if (old) part(PARTS[old.$case]).delete(keyIn(key, old));
    items.delete(key);
  }
  for (const assignment of changes.put) {
    const { key, item } = assignment;
    setBackend(items.get(key)?.item, false);
    setBackend(item, true);
    items.set(key, assignment);
    if (item) part(PARTS[item.$case]).set(keyIn(key, item), item.value);
    if (item?.$case === "service" || item?.$case === "publish") put.add(key);
  }
  const next = { ...base, ...Object.fromEntries(parts), items, sequence: message.sequence } as View;
  return changed.backends.size + put.size === 0 ? next : withBackends(next, changed.backends, put);
};

export const ingressOf = ({ networks }: Pick<View, "networks">): Network | undefined =>
  networks.values().find(({ spec }) => spec?.ingress);

const bySlot = (a: Backend, b: Backend): number => a.slot - b.slot || (a.taskId < b.taskId ? -1 : 1);

/** Adds the backends to the services that were put or whose backends have changed. All others stay the same objects. */
const withBackends = (view: View, changed: ReadonlySet<string>, put: ReadonlySet<ViewKey>): View => {
  const filled = <K extends ViewKey, T extends ServiceEndpoint | PublishedService>(services: ReadonlyMap<K, T>) => {
    let next: Map<K, T> | undefined;
    for (const [key, service] of services) {
      const serviceKey = backendsKey(service.networkId, service.serviceId);
      if (!changed.has(serviceKey) && !put.has(key)) continue;
      const backends = [...(view.backends.get(serviceKey)?.values() ?? [])].sort(bySlot);
      next ??= new Map(services);
      next.set(key, { ...service, backends });
    }
    return next ?? services;
  };
  return { ...view, services: filled(view.services), published: filled(view.published) };
};

type Item = NonNullable<Assignment["item"]>;
type Part = (typeof PARTS)[keyof typeof PARTS] | "backends" | "unready";
const PARTS = {
  task: "tasks",
  network: "networks",
  endpoint: "endpoints",
  service: "services",
  publish: "published",
  drained: "drained",
  file: "files",
  fault: "faults",
  encryption: "encryption",
  peer: "peers",
  guarded: "guarded",
  owner: "owners",
  workload: "workloads",
  ports: "portOwners",
  node: "nodes",
  routes: "routes",
  certificate: "certificates",
  floating: "floating",
  trusted: "trusted",
  tunnels: "tunnels",
  tunnel: "tunnelPeers",
  sender: "senders",
} as const;

const keyIn = (key: string, item: Item): string => {
  switch (item.$case) {
    case "task":
    case "network":
    case "workload":
    case "certificate":
    case "file":
      return item.value.id;
    case "guarded":
      return item.value.networkId;
    case "node":
    case "tunnel":
    case "sender":
      return item.value.nodeId;
    case "drained":
      return item.value.taskId;
    default:
      return key;
  }
};

/**
 * Writes the view to `path` atomically, but not durably: a power loss can destroy the file. Secrets must not be on the
 * disk, so files and certificates are left out. Containers and a proxy that run have theirs already.
 */
export const saveView = (path: string, view: View): void => {
  const message: Assignments = {
    ...Assignments.fromPartial({ kind: Assignments_Kind.COMPLETE, sequence: view.sequence }),
    // Not by `fromPartial`, which would copy them all.
    put: [...view.items.values()].filter(({ item }) => item?.$case !== "file" && item?.$case !== "certificate"),
  };
  replaceFile(path, withChecksum(Assignments.encode(message).finish()));
};

const CHECKSUM_BYTES = 4;

/** The content of a view's file: the CRC-32 of the message (little-endian), followed by the message. */
export const withChecksum = (message: Uint8Array): Buffer => {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(message));
  return Buffer.concat([checksum, message]);
};

/**
 * The result of `loadView` when the file is missing or damaged. A member of a cluster must not apply it, because that
 * would stop all its containers. The managers' view follows when the agent has connected.
 */
export const unknownView: View = { ...emptyView };

/** Undefined if the file is damaged. Many such files could still be decoded, to a view without some of the tasks. */
export const messageIn = (file: Buffer): Buffer | undefined => {
  const message = file.subarray(CHECKSUM_BYTES);
  return withChecksum(message).equals(file) ? message : undefined;
};

/** Returns the saved view. */
export const loadView = (path: string): View => {
  try {
    const bytes = readReplacedFile(path);
    const message = bytes && messageIn(bytes);
    // The checksum of no bytes is 0, so four zeros would pass for an empty view.
    if (message === undefined || message.length === 0) return unknownView;
    return applyAssignments(emptyView, Assignments.decode(message));
  } catch {
    return unknownView;
  }
};
