// Computes the DNS zones of the containers from the node view. The names of a network are shared by all its containers.
// An update compares all services, but converts only those that have changed.

import { nameKey } from "#base/text/same-name.ts";
import { NetworkNames } from "#net/dns/network-names.ts";
import type { Zone, ZoneNetwork } from "#net/dns/zone.ts";
import type { DnsBackend, DnsService } from "#net/model/dns.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { vpnDomain, vpnSearchDomain } from "#net/model/vpn.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { PROTOCOLS } from "#node-agent/network/desired/desired-networks.ts";
import type { Backend, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import type { Network, NetworkAttachment, Task } from "#proto/gen/types.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { shortContainerId } from "#proto/model/container-id.ts";
import { specName } from "#proto/model/object-names.ts";
import { backendsKey } from "#proto/node-view/keys.ts";

export type ZoneView = Pick<View, "networks" | "services" | "tasks" | "backends" | "unready">;

const toBackend = ({ slot, taskName, ipv4, ipv6, taskId }: Backend): DnsBackend => ({
  slot: slot === 0 ? "" : String(slot),
  name: taskName,
  ipv4,
  ipv6,
  taskId,
  containerId: shortContainerId(taskId),
});

const toService = (endpoint: ServiceEndpoint, backends: Backend[], unready: Backend[]): DnsService => ({
  name: endpoint.name,
  stack: endpoint.stack,
  isContainer: backends.some(({ taskId }) => taskId === endpoint.serviceId),
  isStarting: endpoint.acceptsWhileStarting === true,
  ...(endpoint.hasPrivateName && { hasPrivateName: true }),
  aliases: endpoint.aliases,
  mode: endpoint.vip4 === "" && endpoint.vip6 === "" ? "dnsrr" : "vip",
  vip4: endpoint.vip4,
  vip6: endpoint.vip6,
  backends: backends.map(toBackend),
  unready: unready.map(toBackend),
  ports: endpoint.ports.flatMap(({ name, protocol, target }) => {
    const known = PROTOCOLS[protocol];
    return name !== "" && known ? [{ name, protocol: known, port: target }] : [];
  }),
});

const withoutLength = (address: string): string => address.split("/")[0]!;

type ZoneTask = Pick<Task, "id" | "name" | "stack" | "attachments" | "serviceName" | "spec" | "vpn">;

const addressOf = ({ ipv4, ipv6 }: NetworkAttachment) => ({ ipv4: withoutLength(ipv4), ipv6: withoutLength(ipv6) });

/** The names of a standalone container, each with its addresses on the first network that has the name. */
const ownNames = ({ id, name, attachments, spec }: ZoneTask): NonNullable<Zone["ownNames"]> => {
  const everywhere = [name, shortContainerId(id), spec?.container?.hostname ?? ""].filter((each) => each !== "");
  const entries = attachments.flatMap((attachment) =>
    [...everywhere, ...attachment.aliases].map((each) => [nameKey(each), addressOf(attachment)] as const),
  );
  return new Map(entries.reverse());
};

/** Names of a stack's networks begin with the stack's name. Containers of the same stack can omit this prefix. */
const withoutStack = (name: string, stack: string): string[] =>
  stack !== "" && name.startsWith(`${stack}_`) ? [name.slice(stack.length + 1)] : [];

/**
 * Whether each node has its own instance of the network. Then addresses of other nodes' tasks belong to other
 * containers here.
 */
const isLocal = (network: Network | undefined): boolean => driverProperties(network?.spec?.driver).isPerNode;

/** A client sends all its queries here, so a network that is called `dev` must not hide that top-level domain. */
const forVpn = (network: ZoneNetwork): ZoneNetwork => {
  const name = vpnDomain(network.name);
  return { ...network, name, suffixes: [...new Set([name, vpnSearchDomain(network.name)])] };
};

/** The zones of all containers on this node. */
export class Zones {
  readonly #names = new Map<string, NetworkNames>();
  readonly #zones = new Map<string, Zone>();
  /** A cache. An unchanged endpoint is the same object in the next view. */
  readonly #converted = new WeakMap<ServiceEndpoint, { readonly service: DnsService; readonly unready: unknown }>();
  #view: ZoneView;

  constructor(view: ZoneView) {
    this.#view = view;
    this.#distribute();
  }

  /**
   * Applies a new view. Returns true if the networks have changed, so that the zones of all containers must be read
   * again.
   */
  update(view: ZoneView): boolean {
    const { networks, services, unready } = this.#view;
    this.#view = view;
    const renewed = view.networks !== networks;
    if (renewed) {
      this.#zones.clear();
      for (const id of this.#names.keys()) if (!view.networks.has(id)) this.#names.delete(id);
    }
    if (renewed || view.services !== services || view.unready !== unready) this.#distribute();
    return renewed;
  }

  /** Returns the zone of a task. Containers of the same stack with the same networks share its content. */
  of(task: ZoneTask): Zone {
    const { stack, attachments, serviceName, spec } = task;
    const ids = attachments.map((a) => a.networkId);
    if (task.vpn) return { stack, networks: ids.map((id) => forVpn(this.#network(id, stack))), isVpnClient: true };
    const key = [stack, ...ids].join(" ");
    let zone = this.#zones.get(key);
    if (!zone) this.#zones.set(key, (zone = { stack, networks: ids.map((id) => this.#network(id, stack)) }));
    const links = new Map((spec?.networks ?? []).flatMap((network) => Object.entries(network.links)));
    if (serviceName !== "" && links.size === 0)
      return { ...zone, own: { service: serviceName, addresses: attachments.map(addressOf) } };
    return {
      ...zone,
      ...(serviceName === "" && { ownNames: ownNames(task) }),
      links: new Map([...links].map(([alias, name]) => [nameKey(alias), name] as const)),
    };
  }

  #network(id: string, stack: string): ZoneNetwork {
    const found = this.#view.networks.get(id);
    const name = specName(found?.spec) || id;
    return {
      name,
      suffixes: [name, ...withoutStack(name, stack)].map(nameKey),
      internal: found?.spec?.internal ?? false,
      subnets: found?.subnets.map((s) => s.subnet) ?? [],
      names: this.#namesOf(id),
    };
  }

  #namesOf(id: string): NetworkNames {
    let names = this.#names.get(id);
    if (!names) this.#names.set(id, (names = new NetworkNames()));
    return names;
  }

  #distribute(): void {
    const byNetwork = Map.groupBy(this.#view.services.values(), (s) => s.networkId);
    for (const id of new Set([...this.#names.keys(), ...byNetwork.keys()]))
      this.#namesOf(id).update(
        (byNetwork.get(id) ?? []).filter((e) => this.#isHere(e)).map((endpoint) => this.#convert(endpoint)),
      );
  }

  /**
   * Whether an endpoint has a name on this node. A standalone container on a bridge has none on other nodes, but
   * services do.
   */
  #isHere({ networkId, serviceId, backends }: ServiceEndpoint): boolean {
    const ofTask = backends[0]?.taskId === serviceId;
    return !ofTask || !isLocal(this.#view.networks.get(networkId)) || this.#view.tasks.has(serviceId);
  }

  #convert(endpoint: ServiceEndpoint): DnsService {
    const key = backendsKey(endpoint.networkId, endpoint.serviceId);
    const unready = this.#view.unready.get(key);
    const known = this.#converted.get(endpoint);
    if (known !== undefined && known.unready === unready) return known.service;
    const { tasks, networks, backends } = this.#view;
    const local = isLocal(networks.get(endpoint.networkId));
    const isReachable = ({ taskId }: Backend): boolean => !local || tasks.has(taskId);
    // Clients of `tasks.S` would give a canary more than its share.
    const listed = endpoint.backends.filter((backend) => !isOfCanary(backend));
    // This node may know better than the managers that a backend can't serve (usable-backends.ts).
    const usable = new Set(listed.map(({ taskId }) => taskId));
    const excluded = [...(backends.get(key)?.values() ?? [])].filter(({ taskId }) => !usable.has(taskId));
    const others = [...excluded, ...(unready?.values() ?? [])];
    const service = toService(endpoint, listed.filter(isReachable), others.filter(isReachable));
    this.#converted.set(endpoint, { service, unready });
    return service;
  }
}
