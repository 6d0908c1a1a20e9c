import type { Cluster, Network, Node, PortProtocol, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { bindVolumeName } from "#proto/model/data.ts";
import { pathsDownTo } from "#proto/model/nested-paths.ts";
import { AddressView } from "./address-view.ts";
import { addressSpace, groupKey, nameOnNode, portKey } from "./keys.ts";
import type { TableSet } from "./tables.ts";
import type { AddressRange, FileKind, ReadTx, TableName, Tables } from "./types.ts";

/** Reads committed objects. `Transaction` overrides some methods to include its own writes. */
export class TableReader implements ReadTx {
  protected tables: TableSet;

  constructor(tables: TableSet) {
    this.tables = tables;
  }

  get<T extends TableName>(table: T, id: string): Tables[T] | undefined {
    return this.tables.get(table, id);
  }

  all<T extends TableName>(table: T): IterableIterator<Tables[T]> {
    return this.tables.objects.get(table)!.values() as IterableIterator<Tables[T]>;
  }

  count(table: TableName): number {
    return this.tables.objects.get(table)!.size;
  }

  cluster(): Cluster | undefined {
    return this.all("cluster").next().value;
  }

  tasksOfService(serviceId: string): readonly Task[] {
    return this.group<Task>(groupKey.serviceTasks(serviceId));
  }

  tasksOfNode(nodeId: string): readonly Task[] {
    return this.group<Task>(groupKey.nodeTasks(nodeId));
  }

  tasksOfNetwork(networkId: string): readonly Task[] {
    return this.group<Task>(groupKey.networkTasks(networkId));
  }

  servicesOfNetwork(networkId: string): readonly Service[] {
    return this.group<Service>(groupKey.networkServices(networkId));
  }

  servicesOfStack(stack: string): readonly Service[] {
    return this.group<Service>(groupKey.stackServices(stack));
  }

  releasesOf(stack: string): readonly Tables["release"][] {
    return this.group<Tables["release"]>(groupKey.stackReleases(stack)).sort((a, b) => b.number - a.number);
  }

  releasesWithConfig(id: string): readonly Tables["release"][] {
    return this.group<Tables["release"]>(groupKey.configReleases(id));
  }

  pinningServices(networkId: string): readonly Service[] {
    return this.group<Service>(groupKey.pinningServices(networkId));
  }

  servicesAvoiding(name: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesAvoiding(name));
  }

  servicesAtPath(volume: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesAtPath(volume));
  }

  servicesAroundPath(path: string): readonly Service[] {
    const above = pathsDownTo(path).flatMap((folder) => this.servicesAtPath(bindVolumeName(folder)));
    return [...new Set([...above, ...this.group<Service>(groupKey.servicesBelowPath(bindVolumeName(path)))])];
  }

  servicesByDataName(name: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesByDataName(name));
  }

  servicesWithPeer(peer: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesWithPeer(peer));
  }

  containersWithPeer(peer: string): readonly Task[] {
    return this.group<Task>(groupKey.containersWithPeer(peer));
  }

  servicesWithBackups(): readonly Service[] {
    return this.group<Service>(groupKey.servicesWithBackups);
  }

  holdingBackups(): readonly Tables["backup"][] {
    return this.group<Tables["backup"]>(groupKey.holdingBackups);
  }

  publishedServices(): readonly Service[] {
    return this.group<Service>(groupKey.publishedServices);
  }

  serviceByPort(protocol: PortProtocol, port: number): Service | undefined {
    return this.servicesByPort(protocol, port)[0];
  }

  servicesByPort(protocol: PortProtocol, port: number): readonly Service[] {
    const id = this.holder("port", portKey(protocol, port));
    const holder = id === undefined ? undefined : this.get("service", id);
    const others = this.group<Service>(groupKey.servicesByPort(protocol, port));
    return holder === undefined ? others : [holder, ...others];
  }

  servicesByHostPort(protocol: PortProtocol, port: number): readonly Service[] {
    return this.group<Service>(groupKey.servicesByHostPort(protocol, port));
  }

  tasksByPort(protocol: PortProtocol, port: number): readonly Task[] {
    return this.group<Task>(groupKey.tasksByPort(protocol, port));
  }

  routedServices(): readonly Service[] {
    return this.group<Service>(groupKey.routedServices);
  }

  servicesWithUsers(): readonly Service[] {
    return this.group<Service>(groupKey.servicesWithUsers);
  }

  hasRoutes(): boolean {
    return this.hasMembers(groupKey.routedServices);
  }

  servicesByHost(host: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesByHost(host));
  }

  servicesByRouteSecret(secretId: string): readonly Service[] {
    return this.group<Service>(groupKey.servicesByRouteSecret(secretId));
  }

  isRouteSecret(secretId: string): boolean {
    return this.hasMembers(groupKey.servicesByRouteSecret(secretId));
  }

  needsCertificate(host: string): boolean {
    return this.hasMembers(groupKey.servicesByIssuedHost(host));
  }

  hasLocalIssuer(host: string): boolean {
    return this.hasMembers(groupKey.servicesWithLocalIssuer(host));
  }

  usesMesh(): boolean {
    return this.hasMembers(groupKey.publishedServices) || this.hasRoutes();
  }

  ingressNetwork(): Network | undefined {
    const id = this.holder("ingress", "");
    return id === undefined ? undefined : this.get("network", id);
  }

  nodesByAddress(address: string): readonly Node[] {
    return this.group<Node>(groupKey.nodesByAddress(address));
  }

  nodesByHostname(hostname: string): readonly Node[] {
    return this.group<Node>(groupKey.nodesByHostname(hostname));
  }

  managers(): readonly Node[] {
    return this.group<Node>(groupKey.managers);
  }

  newTasks(): readonly Task[] {
    return this.group<Task>(groupKey.newTasks);
  }

  newReplacements(): readonly Task[] {
    return this.group<Task>(groupKey.newReplacements);
  }

  plannedReplacements(serviceId: string): readonly Task[] {
    return this.group<Task>(groupKey.plannedReplacements(serviceId));
  }

  listeningTask(serviceId: string): Task | undefined {
    return this.tables.groups.get(groupKey.listeningTasks(serviceId))?.values().next().value as Task | undefined;
  }

  changingTasks(slot: string): readonly Task[] {
    return this.group<Task>(groupKey.changingTasks(slot));
  }

  leasesOfSlot(slot: string): readonly Tables["lease"][] {
    return this.group<Tables["lease"]>(groupKey.leasesOfSlot(slot));
  }

  unplacedTasks(): readonly Task[] {
    return this.group<Task>(groupKey.unplacedTasks);
  }

  drainingTasks(): readonly Task[] {
    return this.group<Task>(groupKey.drainingTasks);
  }

  serviceIdsOfTasks(): readonly string[] {
    const prefix = groupKey.serviceTasks("");
    const keys = [...this.groupKeys()].filter((key) => key.startsWith(prefix) && this.hasMembers(key));
    return keys.map((key) => key.slice(prefix.length));
  }

  serviceByName(name: string): Service | undefined {
    return this.#named("service", name, groupKey.servicesByName(name));
  }

  containersByName(name: string): readonly Task[] {
    return this.group<Task>(groupKey.containersByName(name));
  }

  networkByName(name: string, node = ""): Network | undefined {
    if (name === "") return undefined;
    const own = this.#named<Network>("network", nameOnNode(name, node), groupKey.networksByName(name, node));
    return own ?? (node === "" ? undefined : this.networkByName(name));
  }

  fileByName(kind: FileKind, name: string): SharedFile | undefined {
    return this.#named<SharedFile>(kind, name, groupKey.filesByName(kind, name));
  }

  userByCredential(credential: string): Tables["user"] | undefined {
    return this.get("user", this.holder("credential", credential) ?? "");
  }

  volumeRecords(key: string): readonly Tables["volume"][] {
    return this.group<Tables["volume"]>(key);
  }

  copiesOfNode(nodeId: string, key = ""): readonly Tables["copy"][] {
    return this.group<Tables["copy"]>(groupKey.copiesOfNode(nodeId, key));
  }

  retiredFiles(): readonly SharedFile[] {
    return this.group<SharedFile>(groupKey.retiredFiles);
  }

  leavingNetworks(): readonly Network[] {
    return this.group<Network>(groupKey.leavingNetworks);
  }

  addressHolder(networkId: string, address: string): string | undefined {
    return this.holder(addressSpace(networkId), address);
  }

  countHeld(networkId: string, range: AddressRange): number {
    const space = addressSpace(networkId);
    const held = this.tables.claims.get(space);
    return held === undefined ? 0 : this.tables.addressCounts.get(space, range, held.keys());
  }

  heldAddresses(networkId: string): AddressView {
    return new AddressView(this.tables.claims.get(addressSpace(networkId)));
  }

  /**
   * The object with this name, ignoring case. Stored names may differ only in case. Then the name must match exactly.
   */
  #named<O extends Service | Network | SharedFile>(space: string, name: string, group: string): O | undefined {
    if (name === "") return undefined;
    const [first, ...others] = this.group<O>(group);
    if (others.length === 0) return first;
    const id = this.holder(space, name);
    return [first, ...others].find((object) => object?.id === id);
  }

  protected group<O extends Tables[TableName]>(key: string): O[] {
    return [...(this.tables.groups.get(key)?.values() ?? [])] as O[];
  }

  /** May include empty groups. */
  protected groupKeys(): Iterable<string> {
    return this.tables.groups.keys();
  }

  /** Its time does not depend on the size of the group. */
  protected hasMembers(key: string): boolean {
    return this.tables.groups.has(key);
  }

  protected holder(space: string, key: string): string | undefined {
    return this.tables.claims.get(space)?.get(key);
  }
}
