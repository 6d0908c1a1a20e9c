// Maintains the node views incrementally: determines from the changes of a command which changes each node must get.
//
// Most items belong to networks and are the same for all of their nodes. They are computed once, and each node reads them
// when its agent is ready for them (`readNetworks`). Only the first change after that concerns the node. So while many
// commands change a network, their cost does not depend on the number of its nodes.

import { sameData } from "#base/same-data.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx, StateBatch, StateEvent } from "#control-plane/state/types.ts";
import { NetworkItems } from "#proto/gen/dispatcher.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { canaryShare } from "#proto/model/canary.ts";
import { isGone, isReady } from "#proto/model/node.ts";
import { isRouted } from "#proto/model/route.ts";
import { isForAgent } from "#proto/model/task.ts";
import { dataPathAddress } from "#proto/model/tunnel.ts";
import { fileKey, type ShortKey, taskKey, type ViewItem, type ViewKey } from "#proto/node-view/keys.ts";
import { createFaultItems, type RemainingMs } from "./fault-items.ts";
import {
  bandwidthOf,
  clusterItems,
  fileItem,
  filesOfTask,
  meshOf,
  networksOfService,
  networksOfTask,
  TUNNEL_TABLE,
  taskItem,
} from "./items.ts";
import { NetworkTable, NOTHING } from "./network-table.ts";
import { type PolicyChanges, PolicyIndex } from "./policy-index.ts";
import { POLICY_TABLE } from "./policy-items.ts";
import { References } from "./references.ts";
import { certificatesOf } from "./route-items.ts";

/** Changes of the items that belong to no network. */
export type ViewChanges = { readonly put: ViewItem[]; readonly remove: ViewKey[] };

export type NetworkChange = {
  /** The keys of the items that have changed. */
  readonly keys: ReadonlySet<ShortKey>;
  /** The subscribed nodes that are on the network now. */
  readonly nodes: ReadonlySet<string>;
  /** Those that were on it before. */
  readonly left: string[];
};

export type ViewUpdate = {
  /** By node id. Nodes for which only `readNetworks` has changes are in it too, unless they were in it since they read. */
  readonly nodes: ReadonlyMap<string, ViewChanges>;
  /** By network id. */
  readonly networks: ReadonlyMap<string, NetworkChange>;
};

export type NodeViews = {
  /** Returns the node's current items. Those of its networks are returned by the first `readNetworks`. */
  subscribe(nodeId: string): ViewChanges;
  unsubscribe(nodeId: string): void;
  /** Must be called for every batch in order, before the next command is applied. */
  update(batch: StateBatch): ViewUpdate;
  /**
   * Computes some items of the node's networks, if it is the first node on them. Returns false if more are missing.
   * `readNetworks` would compute all of them at once.
   */
  buildNetworks(nodeId: string): boolean;
  /** Returns the changes of the node's networks since the last call. */
  readNetworks(nodeId: string): NetworkItems[];
  /** The number of items that `readNetworks` would be the first to return, counting repeated changes of an item. */
  newItems(nodeId: string): number;
  /** Whether `readNetworks` would only return tunnels and addresses of nodes. */
  lacksOnlyMembers(nodeId: string): boolean;
};

/** What is in the view of a node. */
type Seen = {
  /** By id, with the ids of the networks and files that they use. */
  readonly tasks: Map<string, { readonly networks: readonly string[]; readonly files: readonly string[] }>;
  readonly networks: References;
  readonly files: References;
  /** The ingress network, if the node is on it even without a task. */
  mesh: string | undefined;
  /** Network id → the node's position in the network's table. */
  readonly positions: Map<string, number>;
  /** The networks that the node has entered or left, or that have changed, since it read them. */
  readonly unread: Set<string>;
};
/** A network with subscribed nodes. */
type SeenNetwork = {
  readonly table: NetworkTable;
  readonly nodes: Set<string>;
  /** The nodes that have read all changes, so that they must be told about the next one. */
  readonly upToDate: Set<string>;
};
/** The ids of objects whose items on a network may have changed. */
type TouchedNetwork = {
  network: boolean;
  readonly nodes: Set<string>;
  readonly tasks: Set<string>;
  readonly services: Set<string>;
  readonly certificates: Set<string>;
};
type Touched = {
  readonly nodes: Set<string>;
  readonly tasks: Map<string, Task>;
  readonly networks: Map<string, TouchedNetwork>;
};

/** The items of this many tasks take some 10 ms. */
const BUILT_AT_ONCE = 2_000;

const noChanges = (): ViewChanges => ({ put: [], remove: [] });

/** Tells a node that it is no longer on a network. */
const left = (networkId: string): NetworkItems => NetworkItems.fromPartial({ networkId, complete: true });

export const createNodeViews = (state: ReadTx, faultRemainingMs: RemainingMs = () => 0): NodeViews => {
  const subscribed = new Map<string, Seen>();
  /** By id. Networks without subscribed nodes are left out. */
  const seenNetworks = new Map<string, SeenNetwork>();

  let policies = new PolicyIndex(state);

  /** The ingress network while published ports or routes need it. Every node that is not gone is on it. */
  let mesh = meshOf(state, policies.hasAddresses);

  /** The items that all subscribed nodes have. */
  let common = clusterItems(state);
  const faults = createFaultItems(state, faultRemainingMs);

  const updateCommon = (): ViewChanges => {
    const before = common;
    common = clusterItems(state);
    return {
      put: common.filter((item) => !before.some((old) => sameData(old, item))),
      remove: before.map(({ key }) => key).filter((key) => !common.some((item) => item.key === key)),
    };
  };

  /** The tables that all nodes get. */
  const commonTables = (): string[] => [...(policies.isActive ? [POLICY_TABLE] : []), TUNNEL_TABLE];

  const enter = (seen: Seen, nodeId: string, networkId: string): void => {
    const network = seenNetworks.get(networkId) ?? {
      table: new NetworkTable(state, networkId, policies),
      nodes: new Set<string>(),
      upToDate: new Set<string>(),
    };
    seenNetworks.set(networkId, network);
    network.nodes.add(nodeId);
    seen.unread.add(networkId);
  };

  const leave = (seen: Seen, nodeId: string, networkId: string): void => {
    const network = seenNetworks.get(networkId);
    network?.nodes.delete(nodeId);
    network?.upToDate.delete(nodeId);
    if (network?.nodes.size === 0) seenNetworks.delete(networkId);
    seen.positions.delete(networkId);
    seen.unread.add(networkId);
  };

  /** Updates what the node needs for a task. Returns the task's item if it is in the view. */
  const see = (seen: Seen, nodeId: string, taskId: string): ViewItem | undefined => {
    const task = state.get("task", taskId);
    const before = seen.tasks.get(taskId);
    const isPresent = task !== undefined && task.nodeId === nodeId && isForAgent(task);
    const now = isPresent ? { networks: networksOfTask(task), files: filesOfTask(task) } : undefined;
    for (const kind of ["networks", "files"] as const) {
      for (const id of now?.[kind] ?? []) seen[kind].add(id);
      for (const id of before?.[kind] ?? []) seen[kind].remove(id);
    }
    if (now === undefined) seen.tasks.delete(taskId);
    else seen.tasks.set(taskId, now);
    return isPresent ? taskItem(state, task) : undefined;
  };

  const seeMesh = (seen: Seen, nodeId: string): void => {
    const now = isGone(state.get("node", nodeId)) ? undefined : mesh;
    if (now === seen.mesh) return;
    if (now !== undefined) seen.networks.add(now);
    if (seen.mesh !== undefined) seen.networks.remove(seen.mesh);
    seen.mesh = now;
  };

  const filesIn = (ids: Iterable<string>): ViewItem[] => [...ids].flatMap((id) => fileItem(state, id) ?? []);

  const subscribe = (nodeId: string): ViewChanges => {
    unsubscribe(nodeId);
    const seen: Seen = {
      tasks: new Map(),
      networks: new References(),
      files: new References(),
      mesh: undefined,
      positions: new Map(),
      unread: new Set(),
    };
    subscribed.set(nodeId, seen);
    const tasks = state.tasksOfNode(nodeId).flatMap(({ id }) => see(seen, nodeId, id) ?? []);
    seeMesh(seen, nodeId);
    for (const id of commonTables()) seen.networks.add(id);
    const put = [...tasks, ...filesIn(seen.files.changes().added), ...faults.all(), ...common];
    for (const networkId of seen.networks.changes().added) enter(seen, nodeId, networkId);
    return { put, remove: [] };
  };

  const unsubscribe = (nodeId: string): void => {
    const seen = subscribed.get(nodeId);
    if (seen === undefined) return;
    for (const networkId of seen.networks.ids()) leave(seen, nodeId, networkId);
    subscribed.delete(nodeId);
  };

  const update = (batch: StateBatch): ViewUpdate => {
    if (batch.restored) return { nodes: resubscribeAll(), networks: new Map() };
    const touched = touchedBy(state, batch.events);
    const hadTables = commonTables();
    const result = new Map<string, ViewChanges>();
    const changesFor = (nodeId: string): ViewChanges => {
      const known = result.get(nodeId) ?? noChanges();
      result.set(nodeId, known);
      return known;
    };
    if (batch.events.some(({ table }) => table === "cluster")) {
      const { put, remove } = updateCommon();
      for (const item of put) for (const nodeId of subscribed.keys()) changesFor(nodeId).put.push(item);
      for (const key of remove) for (const nodeId of subscribed.keys()) changesFor(nodeId).remove.push(key);
    }
    const { put, remove } = faults.update(batch.events);
    for (const { item, nodeIds = subscribed.keys() } of put)
      for (const nodeId of nodeIds) if (subscribed.has(nodeId)) changesFor(nodeId).put.push(item);
    for (const key of remove) for (const nodeId of subscribed.keys()) changesFor(nodeId).remove.push(key);
    const moved = new Map<string, Seen>();
    const hadPolicies = policies.isActive;
    const policyChanges = policies.update(batch.events);
    if (hadPolicies || policies.isActive) touchPolicyItems(state, touched, batch.events, policyChanges);
    const tables = commonTables();
    for (const [nodeId, seen] of sameData(tables, hadTables) ? [] : subscribed) {
      for (const id of tables) seen.networks.add(id);
      for (const id of hadTables) seen.networks.remove(id);
      moved.set(nodeId, seen);
    }
    const oldMesh = mesh;
    mesh = meshOf(state, policies.hasAddresses);
    for (const nodeId of mesh === oldMesh ? touched.nodes : subscribed.keys()) {
      const seen = subscribed.get(nodeId);
      if (seen === undefined) continue;
      seeMesh(seen, nodeId);
      moved.set(nodeId, seen);
    }
    for (const { id, nodeId } of touched.tasks.values()) {
      const seen = subscribed.get(nodeId);
      if (seen === undefined) continue;
      moved.set(nodeId, seen);
      const wasPresent = seen.tasks.has(id);
      const item = see(seen, nodeId, id);
      if (item !== undefined) changesFor(nodeId).put.push(item);
      else if (wasPresent) changesFor(nodeId).remove.push(taskKey(id));
    }
    const networks = updateNetworks(touched, moved, changesFor);
    for (const [nodeId, { files }] of moved) {
      const { added, removed } = files.changes();
      if (added.length > 0) changesFor(nodeId).put.push(...filesIn(added));
      if (removed.length > 0) changesFor(nodeId).remove.push(...removed.map(fileKey));
    }
    // A former version of a file is deleted while tasks that are told to stop may still have it.
    for (const { table, action, object } of batch.events) {
      if (table !== "file" || action !== "remove") continue;
      for (const [nodeId, { files }] of subscribed)
        if (files.has(object.id)) changesFor(nodeId).remove.push(fileKey(object.id));
    }
    return { nodes: result, networks };
  };

  const updateNetworks = (
    touched: Touched,
    moved: ReadonlyMap<string, Seen>,
    changesFor: (nodeId: string) => ViewChanges,
  ): ReadonlyMap<string, NetworkChange> => {
    const changes = new Map<string, NetworkChange>();
    for (const [networkId, what] of touched.networks) {
      const network = seenNetworks.get(networkId);
      if (network === undefined) continue;
      const { table, nodes, upToDate } = network;
      const keys = table.refresh(what);
      if (keys.size === 0) continue;
      changes.set(networkId, { keys, nodes, left: [] });
      for (const nodeId of upToDate) {
        subscribed.get(nodeId)!.unread.add(networkId);
        changesFor(nodeId);
      }
      upToDate.clear();
    }
    for (const [nodeId, seen] of moved) {
      const { added, removed } = seen.networks.changes();
      if (added.length + removed.length > 0) changesFor(nodeId);
      for (const networkId of added) enter(seen, nodeId, networkId);
      for (const networkId of removed) {
        leave(seen, nodeId, networkId);
        changes.get(networkId)?.left.push(nodeId);
      }
    }
    return changes;
  };

  const buildNetworks = (nodeId: string): boolean => {
    let allowed = BUILT_AT_ONCE;
    for (const networkId of subscribed.get(nodeId)!.unread) {
      const table = seenNetworks.get(networkId)?.table;
      if (table === undefined || table.unbuilt === 0) continue;
      const { unbuilt } = table;
      table.build(allowed);
      allowed -= unbuilt;
      if (allowed < 0) return false;
    }
    return true;
  };

  const readNetworks = (nodeId: string): NetworkItems[] => {
    const { unread, positions } = subscribed.get(nodeId)!;
    const changes = [...unread].flatMap((networkId) => {
      const network = seenNetworks.get(networkId);
      if (!network?.nodes.has(nodeId)) return left(networkId);
      const items = network.table.since(positions.get(networkId) ?? NOTHING);
      positions.set(networkId, network.table.position);
      network.upToDate.add(nodeId);
      return items;
    });
    unread.clear();
    return changes;
  };

  const newItems = (nodeId: string): number => {
    const { unread, positions } = subscribed.get(nodeId)!;
    let items = 0;
    for (const networkId of unread) {
      const network = seenNetworks.get(networkId);
      if (network?.nodes.has(nodeId)) items += network.table.uncollected(positions.get(networkId) ?? NOTHING);
    }
    return items;
  };

  const lacksOnlyMembers = (nodeId: string): boolean => {
    const unread = subscribed.get(nodeId)?.unread;
    return unread?.size === 1 && unread.has(TUNNEL_TABLE);
  };

  /** After a snapshot was restored, the changes are unknown. All views are computed again and sent completely. */
  const resubscribeAll = (): Map<string, ViewChanges> => {
    const old = [...subscribed];
    subscribed.clear();
    seenNetworks.clear();
    policies = new PolicyIndex(state);
    mesh = meshOf(state, policies.hasAddresses);
    const ended = [...updateCommon().remove, ...faults.update(undefined).remove];
    return new Map(
      old.map(([nodeId, { tasks, files, networks, unread }]) => {
        const { put } = subscribe(nodeId);
        for (const networkId of [...networks.ids(), ...unread]) subscribed.get(nodeId)!.unread.add(networkId);
        const kept = new Set<ViewKey>(put.map(({ key }) => key));
        const remove = [...[...tasks.keys()].map(taskKey), ...[...files.ids()].map(fileKey), ...ended];
        return [nodeId, { put, remove: remove.filter((key) => !kept.has(key)) }];
      }),
    );
  };

  return { subscribe, unsubscribe, update, buildNetworks, readNetworks, newItems, lacksOnlyMembers };
};

const touchNetwork = (touched: Touched, id: string): TouchedNetwork => {
  const known = touched.networks.get(id) ?? {
    network: false,
    nodes: new Set<string>(),
    tasks: new Set<string>(),
    services: new Set<string>(),
    certificates: new Set<string>(),
  };
  touched.networks.set(id, known);
  return known;
};

const touchPolicyItems = (
  state: ReadTx,
  touched: Touched,
  events: readonly StateEvent[],
  changes: PolicyChanges,
): void => {
  const { nodes, tasks, services } = touchNetwork(touched, POLICY_TABLE);
  for (const id of changes.workloads) services.add(id);
  for (const { table, object } of events) {
    if (table === "node") nodes.add(object.id);
    else if (table === "task") tasks.add(object.id);
  }
  for (const networkId of changes.networks) {
    const network = touchNetwork(touched, networkId);
    for (const { id } of state.tasksOfNetwork(networkId)) network.tasks.add(id);
  }
};

/** Determines which items may have changed after these events. */
const touchedBy = (state: ReadTx, events: readonly StateEvent[]): Touched => {
  const touched: Touched = { nodes: new Set(), tasks: new Map(), networks: new Map() };
  const network = (id: string): TouchedNetwork => touchNetwork(touched, id);
  const attachments = (task: Task): void => {
    for (const { networkId } of task.attachments) {
      network(networkId).tasks.add(task.id);
      if (task.nodeId !== "") network(networkId).nodes.add(task.nodeId);
    }
  };
  const meshService = (networkId: string, service: Service): void => {
    network(networkId).services.add(service.id);
    for (const id of certificatesOf(service)) network(networkId).certificates.add(id);
  };
  const ingress = state.ingressNetwork()?.id;
  for (const event of events) {
    if (event.table === "task") {
      for (const task of event.previous === undefined ? [event.object] : [event.previous, event.object]) {
        attachments(task);
        if (task.nodeId !== "") touched.tasks.set(task.id, task);
      }
      // Its tasks decide whether the routes of a service hold requests.
      const { serviceId } = event.object;
      if (ingress !== undefined && isRouted(state.get("service", serviceId))) network(ingress).services.add(serviceId);
    } else if (event.table === "service") {
      const before = event.previous === undefined ? [] : networksOfService(event.previous);
      for (const id of [...before, ...networksOfService(event.object)]) network(id).services.add(event.object.id);
      for (const service of [event.object, event.previous])
        if (ingress !== undefined && service !== undefined && isOnMesh(service)) meshService(ingress, service);
      // If the service is added to a network or removed from it, its tasks become backends there, or stop being
      // backends.
      if (changesBackends(event.object, event.previous)) state.tasksOfService(event.object.id).forEach(attachments);
      if (!sameData(bandwidthOf(event.object), bandwidthOf(event.previous)))
        for (const task of state.tasksOfService(event.object.id))
          if (task.nodeId !== "") touched.tasks.set(task.id, task);
    } else if (event.table === "network") {
      network(event.object.id).network = true;
      if (event.action === "update") continue;
      // Endpoints depend on the driver of the network, and published ports on whether it is the ingress network.
      for (const task of state.tasksOfNetwork(event.object.id)) network(event.object.id).tasks.add(task.id);
      if (!event.object.spec?.ingress) continue;
      for (const service of [...state.publishedServices(), ...state.routedServices()])
        meshService(event.object.id, service);
    } else if (event.table === "certificate" || event.table === "file") {
      if (ingress !== undefined && state.hasRoutes()) network(ingress).certificates.add(event.object.id);
    } else if (event.table === "node") {
      const node = event.action === "remove" ? undefined : event.object;
      for (const address of [event.previous?.ingress, node?.ingress, event.previous?.proxy, node?.proxy])
        if (address !== undefined) network(address.networkId).nodes.add(event.object.id);
      network(TUNNEL_TABLE).nodes.add(event.object.id);
      if (changesKeys(node, event.previous))
        for (const task of state.tasksOfNode(event.object.id))
          for (const { networkId } of task.attachments) network(networkId).nodes.add(event.object.id);
      if (!changesEndpoints(node, event.previous)) continue;
      touched.nodes.add(event.object.id);
      for (const task of state.tasksOfNode(event.object.id)) attachments(task);
    }
  }
  return touched;
};

/** Checks whether the service has been added to a network or removed from one, or other tasks of it accept connections. */
const changesBackends = (service: Service, previous: Service | undefined): boolean => {
  if (previous === undefined || service.pendingDelete !== previous.pendingDelete) return true;
  if (isOnMesh(service) !== isOnMesh(previous)) return true;
  if (service.acceptsWhileStarting !== previous.acceptsWhileStarting) return true;
  if (canaryShare(service) !== canaryShare(previous)) return true;
  const [now, before] = [networksOfService(service), networksOfService(previous)];
  return now.size !== before.size || [...now].some((id) => !before.has(id));
};

const changesKeys = (node: Node | undefined, previous: Node | undefined): boolean =>
  !sameData(node?.description?.encryptionKeys, previous?.description?.encryptionKeys);

/** Checks whether other nodes reach the node's tasks at another address, or may use others of them. */
const changesEndpoints = (node: Node | undefined, previous: Node | undefined): boolean =>
  isGone(node) !== isGone(previous) ||
  isReady(node) !== isReady(previous) ||
  dataPathAddress(node) !== dataPathAddress(previous) ||
  node?.spec?.site !== previous?.spec?.site ||
  !sameData(node?.status?.silence, previous?.status?.silence);
