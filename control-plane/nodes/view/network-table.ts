// The node view items of one network. They are the same for all nodes on the network, so each item exists only once.
//
// Nodes get the changes at different times. So the table has a log with the keys of the latest changes, and each node only
// has a position in it. A node that is further behind than the log goes back gets all items.

import { sameData } from "#base/same-data.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Assignment, NetworkItems } from "#proto/gen/dispatcher.ts";
import { proxyIdOf } from "#proto/model/route.ts";
import {
  certificateKey,
  endpointKey,
  GUARDED_KEY,
  NETWORK_KEY,
  nodeKey,
  ownerKey,
  peerKey,
  portsKey,
  publishKey,
  routesKey,
  type ShortKey,
  senderKey,
  serviceKey,
  tunnelKey,
  workloadKey,
} from "#proto/node-view/keys.ts";
import { isEncrypted } from "#specs/network/encrypted-network.ts";
import {
  endpointItem,
  memberItem,
  networkItem,
  peerItem,
  publishItem,
  senderItem,
  serviceItem,
  TUNNEL_TABLE,
  taskNameItem,
  tunnelItem,
} from "./items.ts";
import { PolicyIndex } from "./policy-index.ts";
import { guardedItem, nodeItem, ownerItem, POLICY_TABLE, portsItem, workloadItem } from "./policy-items.ts";
import { certificateItem, certificatesOf, proxyItem, routesItem } from "./route-items.ts";

const NONE = Buffer.alloc(0);
/** The log has at least this many keys more than the table has items. */
const MIN_LOG = 20;

/** The position of a node that has no items of the network. */
export const NOTHING = 0;

/** Items are sent in parts of this size, so that they can be encoded in several turns of the event loop, in 10 ms each. */
export const PART_ITEMS = 2_000;
/** All items are collected again when there were more changes than this share of them since the last time. */
const MAX_CHANGES_SINCE_CHECKPOINT = 0.05;

/** The ids of objects that have items in a table. */
type Objects = {
  readonly network: boolean;
  /** Nodes with an endpoint on the ingress network, or with tasks on this one. */
  readonly nodes: Iterable<string>;
  readonly tasks: Iterable<string>;
  /** In `POLICY_TABLE`: workloads. */
  readonly services: Iterable<string>;
  readonly certificates?: Iterable<string>;
};

export class NetworkTable {
  readonly #state: ReadTx;
  readonly #id: string;
  readonly #policies: PolicyIndex;
  readonly #items = new Map<ShortKey, Assignment>();
  /** Ids of the tasks whose items `build` has not computed yet. */
  readonly #unbuilt: string[];
  #log: ShortKey[] = [];
  /** The position of the first key in the log. */
  #begin = NOTHING + 1;
  /** The results of `since` by position, until an item changes. Most nodes have the same position. */
  readonly #results = new Map<number, readonly NetworkItems[]>();
  /**
   * All items at an earlier position. A node without items gets these and the changes since. Otherwise a large network that
   * keeps changing would be encoded again for each node.
   */
  #checkpoint: { readonly position: number; readonly parts: readonly NetworkItems[] } | undefined;

  constructor(state: ReadTx, id: string, policies = new PolicyIndex(state)) {
    this.#state = state;
    this.#id = id;
    this.#policies = policies;
    if (id === POLICY_TABLE || id === TUNNEL_TABLE) {
      this.#unbuilt = id === POLICY_TABLE ? policies.tasksWithPorts() : [];
      const nodes = [...state.all("node")].map((node) => node.id);
      this.#compute({ network: false, nodes, tasks: [], services: policies.workloadIds() });
      return;
    }
    const network = state.get("network", id);
    const isIngress = network?.spec?.ingress === true;
    const attached = state.tasksOfNetwork(id);
    this.#unbuilt = attached.map((task) => task.id).reverse();
    // On other networks than the ingress network, nodes have items only for their keys.
    const withKeys = network !== undefined && isEncrypted(network) ? attached : [];
    const nodes = isIngress
      ? [...state.all("node")].map((node) => node.id)
      : new Set(withKeys.map((task) => task.nodeId));
    const published = isIngress ? [...state.publishedServices(), ...state.routedServices()] : [];
    const services = new Set([...state.servicesOfNetwork(id), ...published].map((service) => service.id));
    const certificates = new Set(published.flatMap(certificatesOf));
    this.#compute({ network: true, nodes, tasks: [], services, certificates });
  }

  /** The number of tasks whose items are still missing. */
  get unbuilt(): number {
    return this.#unbuilt.length;
  }

  /** Computes the items of up to `most` further tasks. The table may be refreshed between two calls. */
  build(most: number): void {
    const tasks = this.#unbuilt.splice(Math.max(0, this.#unbuilt.length - most)).reverse();
    this.#compute({ network: false, nodes: [], tasks, services: [] });
  }

  /** The position of a node that has all current items. */
  get position(): number {
    return this.#begin + this.#log.length;
  }

  /**
   * About the number of items that `since` must collect for this position, counting repeated changes of an item. 0 if another
   * node at the same position already has the result.
   */
  uncollected(position: number): number {
    const from = this.#from(position);
    if (this.#results.has(from)) return 0;
    if (from !== NOTHING) return this.position - from;
    const checkpoint = this.#recentCheckpoint();
    return checkpoint === undefined ? this.#items.size + this.unbuilt : this.position - checkpoint.position;
  }

  /** Returns what a node at this position must apply, in order. All of them get the same objects until an item changes. */
  since(position: number): readonly NetworkItems[] {
    const from = this.#from(position);
    const known = this.#results.get(from);
    if (known !== undefined) return known;
    const result = from === NOTHING ? this.#complete() : this.#changes(from);
    this.#results.set(from, result);
    return result;
  }

  /** Nodes that are further behind than the log get the same as those without any items. */
  #from(position: number): number {
    return position < this.#begin ? NOTHING : position;
  }

  #recentCheckpoint() {
    const { position = NOTHING } = this.#checkpoint ?? {};
    const isRecent = this.position - position <= this.#items.size * MAX_CHANGES_SINCE_CHECKPOINT;
    return isRecent && position >= this.#begin ? this.#checkpoint : undefined;
  }

  #complete(): readonly NetworkItems[] {
    this.build(this.unbuilt);
    const { position, parts } = this.#recentCheckpoint() ?? this.#newCheckpoint();
    return position === this.position ? parts : [...parts, ...this.since(position)];
  }

  #newCheckpoint() {
    this.#checkpoint = { position: this.position, parts: this.#parts(true, [...this.#items.values()], []) };
    return this.#checkpoint;
  }

  #changes(from: number): NetworkItems[] {
    const put: Assignment[] = [];
    const remove: ShortKey[] = [];
    for (const key of new Set(this.#log.slice(from - this.#begin))) {
      const item = this.#items.get(key);
      if (item === undefined) remove.push(key);
      else put.push(item);
    }
    return this.#parts(false, put, remove);
  }

  #parts(complete: boolean, put: readonly Assignment[], remove: readonly ShortKey[]): NetworkItems[] {
    const length = Math.ceil(Math.max(put.length, remove.length, 1) / PART_ITEMS);
    return Array.from({ length }, (_, i) => ({
      networkId: this.#id,
      complete: complete && i === 0,
      put: put.slice(i * PART_ITEMS, (i + 1) * PART_ITEMS),
      remove: remove.slice(i * PART_ITEMS, (i + 1) * PART_ITEMS),
      packed: NONE,
    }));
  }

  /** Computes these items again. Returns the keys of those that have changed. */
  refresh(what: Objects): ReadonlySet<ShortKey> {
    const changed = this.#compute(what);
    if (changed.size > 0) this.#record(changed);
    return changed;
  }

  #compute(what: Objects): ReadonlySet<ShortKey> {
    const state = this.#state;
    const changed = new Set<ShortKey>();
    const set = (key: ShortKey, next: Assignment | undefined): void => {
      const old = this.#items.get(key);
      if (next === undefined) {
        if (this.#items.delete(key)) changed.add(key);
      } else if (!sameData(old, next)) {
        this.#items.set(key, next);
        changed.add(key);
      }
    };
    if (this.#id === TUNNEL_TABLE) {
      for (const id of what.nodes) set(tunnelKey(id), tunnelItem(state, id));
      for (const id of what.nodes) set(senderKey(id), senderItem(state, id));
      return changed;
    }
    if (this.#id === POLICY_TABLE) {
      for (const id of what.nodes) set(nodeKey(id), nodeItem(state, id));
      for (const id of what.tasks) set(portsKey(id), portsItem(state, id));
      for (const id of what.services) set(workloadKey(id), workloadItem(this.#policies, id));
      return changed;
    }
    if (what.network) set(NETWORK_KEY, networkItem(state, this.#id));
    const guarded = guardedItem(this.#policies, this.#id);
    if (guarded !== undefined || this.#items.has(GUARDED_KEY)) {
      set(GUARDED_KEY, guarded);
      for (const id of what.tasks) set(ownerKey(id), guarded && ownerItem(state, this.#id, id));
    }
    for (const nodeId of what.nodes) {
      set(endpointKey(nodeId), memberItem(state, this.#id, nodeId));
      set(endpointKey(proxyIdOf(nodeId)), proxyItem(state, this.#id, nodeId));
      set(peerKey(nodeId), peerItem(state, this.#id, nodeId));
    }
    for (const taskId of what.tasks) {
      set(endpointKey(taskId), endpointItem(state, this.#id, taskId));
      set(serviceKey(taskId), taskNameItem(state, this.#id, taskId));
    }
    for (const serviceId of what.services) {
      set(serviceKey(serviceId), serviceItem(state, this.#id, serviceId));
      set(publishKey(serviceId), publishItem(state, this.#id, serviceId));
      set(routesKey(serviceId), routesItem(state, this.#id, serviceId));
    }
    for (const id of what.certificates ?? []) set(certificateKey(id), certificateItem(state, this.#id, id));
    return changed;
  }

  #record(keys: ReadonlySet<ShortKey>): void {
    this.#results.clear();
    for (const key of keys) this.#log.push(key);
    const limit = this.#items.size + MIN_LOG;
    if (this.#log.length <= limit) return;
    // Half of the log is dropped at once, so that most changes need not move the rest.
    const dropped = this.#log.length - (limit >> 1);
    this.#log = this.#log.slice(dropped);
    this.#begin += dropped;
  }
}
