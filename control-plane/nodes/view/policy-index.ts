// Knows which networks are guarded, and which workloads the nodes need for that. While a cluster has no policy and publishes no port of
// a database, it only watches for the first one.

import { sameData } from "#base/same-data.ts";
import { meshPorts } from "#control-plane/state/keys.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { COMPOSE_SERVICE_LABEL } from "#proto/model/object-names.ts";
import { isAttached, isStandalone } from "#proto/model/task.ts";
import { isDatabasePort } from "#specs/policy/database-ports.ts";
import { peerOf } from "#specs/policy/peer.ts";
import {
  deniesByDefault,
  type NetworkOf,
  restricts,
  workloadIdOf,
  workloadOfContainer,
  workloadOfService,
} from "#specs/policy/workload.ts";
import { networksOfTask } from "./items.ts";
import { References } from "./references.ts";

/** What an attached task adds to its workload. */
type Use = { readonly networks: readonly string[]; readonly hasPorts: boolean };
/** The sum for all attached tasks of a workload. */
type Uses = { tasks: number; withPorts: number; readonly networks: References };

type Entry = {
  readonly workload: Workload;
  /** Ids, also that of the ingress network. */
  readonly networks: readonly string[];
  readonly publishes: boolean;
};

export type PolicyChanges = {
  /** The ids of workloads whose items may have changed. */
  readonly workloads: Iterable<string>;
  /** The ids of networks that have become guarded, or are not guarded any more. */
  readonly networks: readonly string[];
};

const NO_CHANGES: PolicyChanges = { workloads: [], networks: [] };

const isRestrictedContainer = (task: Task): boolean =>
  isStandalone(task) && (restricts(task.spec?.policy) || task.ports.some(isDatabasePort)) && isAttached(task);

const isRestrictedService = (service: Service): boolean =>
  restricts(service.spec?.task?.policy) || (service.spec?.ports ?? []).some(isDatabasePort);

const isSource = ({ table, action, object }: StateEvent): boolean => {
  if (action === "remove") return false;
  if (table === "service") return isRestrictedService(object);
  if (table === "network") return deniesByDefault(object);
  return table === "task" && isRestrictedContainer(object);
};

const labelsNamedBy = ({ policy }: Workload): string[] =>
  [...(policy?.allowFrom?.rules ?? []), ...(policy?.allowTo?.rules ?? [])]
    .map(({ peer }) => peerOf(peer))
    .flatMap((peer) => (peer.kind === "label" ? `${peer.key}=${peer.value}` : []));

export class PolicyIndex {
  readonly #state: ReadTx;
  /** The ids of services and containers with a policy or the published port of a database, and of networks that deny by default. */
  readonly #sources = new Set<string>();
  readonly #useOfTask = new Map<string, Use>();
  readonly #usesOfWorkload = new Map<string, Uses>();
  readonly #entries = new Map<string, Entry>();
  readonly #guarded = new References();
  /** "KEY=VALUE" */
  readonly #namedLabels = new References();
  /** The number of workloads with `allow_from` and published ports. */
  #restrictedServers = 0;

  constructor(state: ReadTx) {
    this.#state = state;
    for (const service of state.all("service")) if (isRestrictedService(service)) this.#sources.add(service.id);
    for (const network of state.all("network")) if (deniesByDefault(network)) this.#sources.add(network.id);
    for (const task of state.tasksOfService("")) if (isRestrictedContainer(task)) this.#sources.add(task.id);
    if (this.isActive) this.#activate();
  }

  /** Whether the cluster has a policy, or publishes the port of a database. */
  get isActive(): boolean {
    return this.#sources.size > 0;
  }

  /** Whether all nodes need all workloads and the ingress network, to recognise containers at published ports. */
  get hasAddresses(): boolean {
    return this.#restrictedServers > 0;
  }

  isGuarded(networkId: string): boolean {
    return this.#guarded.has(networkId);
  }

  workloadIds(): Iterable<string> {
    return this.#entries.keys();
  }

  tasksWithPorts(): string[] {
    return [...this.#useOfTask].flatMap(([id, { hasPorts }]) => (hasPorts ? id : []));
  }

  /** Undefined if no verdict depends on it. Labels may hold credentials, so nodes get only those that policies name. */
  forNodes(id: string): Workload | undefined {
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    const { workload, networks, publishes } = entry;
    const hasAddress = this.hasAddresses;
    if (!hasAddress && !workload.policy && !publishes && !networks.some((network) => this.isGuarded(network)))
      return undefined;
    const labels = Object.entries(workload.labels).filter(
      ([key, value]) => key === COMPOSE_SERVICE_LABEL || this.#namedLabels.has(`${key}=${value}`),
    );
    return { ...workload, labels: Object.fromEntries(labels), ...(hasAddress && { hasAddress }) };
  }

  update(events: readonly StateEvent[]): PolicyChanges {
    const hadAddresses = this.hasAddresses;
    const changes = this.#follow(events);
    if (hadAddresses === this.hasAddresses) return changes;
    return { ...changes, workloads: new Set([...changes.workloads, ...this.#entries.keys()]) };
  }

  #follow(events: readonly StateEvent[]): PolicyChanges {
    const wasActive = this.isActive;
    for (const event of events) {
      if (isSource(event)) this.#sources.add(event.object.id);
      else if (wasActive) this.#sources.delete(event.object.id);
    }
    if (!this.isActive) return wasActive ? this.#deactivate() : NO_CHANGES;
    if (!wasActive) return this.#activate();
    const touched = new Set<string>();
    for (const { table, object } of events) {
      if (table === "service") touched.add(object.id);
      else if (table === "network") for (const id of this.#workloadsOn(object.id)) touched.add(id);
      else if (table === "task" && (this.#countTask(object) || isStandalone(object))) touched.add(workloadIdOf(object));
    }
    return this.#refresh(touched);
  }

  #activate(): PolicyChanges {
    for (const task of this.#state.all("task")) this.#countTask(task);
    const services = [...this.#state.all("service")].map(({ id }) => id);
    return this.#refresh(new Set([...services, ...this.#usesOfWorkload.keys()]));
  }

  #deactivate(): PolicyChanges {
    this.#useOfTask.clear();
    this.#usesOfWorkload.clear();
    return this.#refresh(new Set(this.#entries.keys()));
  }

  #workloadsOn(networkId: string): string[] {
    const services = this.#state.servicesOfNetwork(networkId).map(({ id }) => id);
    return [...services, ...this.#state.tasksOfNetwork(networkId).map(workloadIdOf)];
  }

  /** Returns whether the task's part in its workload has changed. */
  #countTask(changed: Task): boolean {
    const task = this.#state.get("task", changed.id);
    const before = this.#useOfTask.get(changed.id);
    const now =
      task && isAttached(task) ? { networks: networksOfTask(task), hasPorts: task.ports.length > 0 } : undefined;
    if (sameData(before, now)) return false;
    const id = workloadIdOf(changed);
    const uses = this.#usesOfWorkload.get(id) ?? { tasks: 0, withPorts: 0, networks: new References() };
    uses.tasks += (now ? 1 : 0) - (before ? 1 : 0);
    uses.withPorts += (now?.hasPorts ? 1 : 0) - (before?.hasPorts ? 1 : 0);
    for (const network of now?.networks ?? []) uses.networks.add(network);
    for (const network of before?.networks ?? []) uses.networks.remove(network);
    if (now === undefined) this.#useOfTask.delete(changed.id);
    else this.#useOfTask.set(changed.id, now);
    if (uses.tasks === 0) this.#usesOfWorkload.delete(id);
    else this.#usesOfWorkload.set(id, uses);
    return true;
  }

  #entryOf(id: string): Entry | undefined {
    const networkOf: NetworkOf = (target) => this.#state.get("network", target);
    const uses = this.#usesOfWorkload.get(id);
    const attached = [...(uses?.networks.ids() ?? [])];
    const hasPorts = (uses?.withPorts ?? 0) > 0;
    const service = this.#state.get("service", id);
    if (service === undefined) {
      const task = uses && this.#state.get("task", id);
      return task && { workload: workloadOfContainer(task, networkOf), networks: attached, publishes: hasPorts };
    }
    const wanted = (service.spec?.task?.networks ?? []).map(({ target }) => target);
    const workload = workloadOfService(service, networkOf, attached);
    return {
      workload,
      networks: [...new Set([...wanted, ...attached])],
      publishes: hasPorts || meshPorts(service).length > 0,
    };
  }

  #count(entry: Entry | undefined, change: "add" | "remove"): void {
    if (entry?.workload.policy === undefined) return;
    if (entry.publishes && entry.workload.policy.allowFrom) this.#restrictedServers += change === "add" ? 1 : -1;
    for (const id of entry.networks) this.#guarded[change](id);
    for (const label of labelsNamedBy(entry.workload)) this.#namedLabels[change](label);
  }

  #refresh(touched: ReadonlySet<string>): PolicyChanges {
    const workloads = new Set<string>();
    for (const id of touched) {
      const [before, now] = [this.#entries.get(id), this.isActive ? this.#entryOf(id) : undefined];
      if (sameData(before, now)) continue;
      workloads.add(id);
      this.#count(now, "add");
      this.#count(before, "remove");
      if (now === undefined) this.#entries.delete(id);
      else this.#entries.set(id, now);
    }
    const networks = Object.values(this.#guarded.changes()).flat();
    for (const id of networks.flatMap((network) => this.#workloadsOn(network))) workloads.add(id);
    const labels = new Set(Object.values(this.#namedLabels.changes()).flat());
    for (const [id, { workload }] of labels.size === 0 ? [] : this.#entries)
      if (Object.entries(workload.labels).some(([key, value]) => labels.has(`${key}=${value}`))) workloads.add(id);
    return { workloads, networks };
  }
}
