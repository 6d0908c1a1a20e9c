// Finds what the ends of a connection are: services, tasks, containers and nodes, or something outside of the cluster.
import { fieldError } from "#base/errors.ts";
import { isSameName, nameKey } from "#base/text/same-name.ts";
import { addressesOfTask, type ClusterView, commonNetworks, shortName } from "#diagnosis/paths/model/cluster-view.ts";
import { vpnDomain, vpnSearchDomain } from "#net/model/vpn.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { isIdPrefix } from "#proto/model/container-id.ts";
import { nodeName, objectName, specName, stackOf } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";
import { closestName } from "#specs/stack/closest.ts";

export type End =
  /** A service, one of its tasks, or a standalone container. `tasks` has all that are not removed yet. */
  | { readonly kind: "tasks"; readonly name: string; readonly service?: Service; readonly tasks: readonly Task[] }
  | { readonly kind: "node"; readonly name: string; readonly node: Node }
  | { readonly kind: "outside"; readonly name: string };

/** The virtual IPs of a service, and the addresses of the tasks. */
export const addressesOf = (end: End): Set<string> => {
  if (end.kind !== "tasks") return new Set();
  return new Set([
    ...(end.service?.vips.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]) ?? []),
    ...end.tasks.flatMap(addressesOfTask),
  ]);
};

const endOfService = (cluster: ClusterView, service: Service): End => ({
  kind: "tasks",
  name: specName(service.spec),
  service,
  tasks: cluster.tasks.filter(({ serviceId }) => serviceId === service.id),
});

const endOfTask = (cluster: ClusterView, task: Task): End => {
  const service = cluster.services.find(({ id }) => id === task.serviceId);
  return { kind: "tasks", name: task.name, tasks: [task], ...(service && { service }) };
};

/** The full name, the short one, and the aliases. */
const namesOf = (service: Service): readonly string[] => {
  const aliases = service.spec?.task?.networks.flatMap((network) => network.aliases) ?? [];
  return [specName(service.spec), shortName(service), ...aliases];
};

/** The services that are called so, those of the stack first. A full name precedes a short one, and that an alias. */
const servicesCalled = ({ services }: ClusterView, name: string, stack: string): Service[] => {
  const rank = (service: Service): number => {
    const isOwn = stack !== "" && stackOf(service) === stack;
    const kind = namesOf(service).findIndex((known) => isSameName(known, name));
    return kind < 0 ? Number.POSITIVE_INFINITY : Math.min(kind, 2) + (isOwn ? 0 : 10);
  };
  const ranks = services.map((service) => ({ service, rank: rank(service) }));
  const best = Math.min(...ranks.map((each) => each.rank));
  return Number.isFinite(best) ? ranks.flatMap((each) => (each.rank === best ? each.service : [])) : [];
};

/** The newest task of a slot, such as "web.2" or "2.web", or of a global service on a node, such as "agent.node1". */
const taskCalled = (cluster: ClusterView, name: string, stack: string): Task | undefined => {
  const [, ofService = "", slot = ""] = /^(.+)\.([^.]+)$/.exec(name.replace(/^(\d+)\.(.*[a-z].*)$/i, "$2.$1")) ?? [];
  const [service] = servicesCalled(cluster, ofService, stack);
  const isCalled = (task: Task): boolean => {
    if (task.id === name || isSameName(task.name, name)) return true;
    if (service === undefined || task.serviceId !== service.id) return false;
    const node = cluster.nodes.find(({ id }) => id === task.fixedNodeId);
    return node === undefined ? String(task.slot) === slot : isSameName(nodeName(node), slot);
  };
  return cluster.tasks
    .filter(isCalled)
    .sort(
      (a, b) => Number(isStarted(b)) - Number(isStarted(a)) || (b.meta?.createdAt ?? 0) - (a.meta?.createdAt ?? 0),
    )[0];
};

/** Lists show this many characters. A shorter text is more likely a name outside of the cluster. */
const SHORT_ID = 12;

const endWithShortId = (cluster: ClusterView, text: string): End | undefined => {
  if (text.length < SHORT_ID) return undefined;
  const [task, other] = cluster.tasks.filter(({ id }) => isIdPrefix(text, id));
  return task !== undefined && other === undefined ? endOfTask(cluster, task) : undefined;
};

/** The other container that has this alias on a network of the client, if there is only one. */
const aliasedFor = (cluster: ClusterView, name: string, client: Task): Task | undefined => {
  const hasAlias = (task: Task): boolean =>
    task.attachments.some(
      ({ networkId, aliases }) =>
        aliases.some((alias) => isSameName(alias, name)) &&
        commonNetworks(cluster, client, task).some(({ id }) => id === networkId),
    );
  const [task, other] = cluster.tasks.filter(isStarted).filter(hasAlias);
  return other === undefined && task?.id !== client.id ? task : undefined;
};

const ownerOf = (cluster: ClusterView, address: string): End | undefined => {
  const task = cluster.tasks.find((each) => isStarted(each) && addressesOfTask(each).includes(address));
  if (task !== undefined) return endOfTask(cluster, task);
  const service = cluster.services.find(({ vips }) => vips.some((vip) => [vip.ipv4, vip.ipv6].includes(address)));
  return service && endOfService(cluster, service);
};

/** What a VPN client means by SERVICE.NETWORK.internal. */
const inVpnDomain = (cluster: ClusterView, name: string, client: Task): End | undefined => {
  for (const attachment of client.attachments) {
    const network = specName(cluster.networks.find(({ id }) => id === attachment.networkId)?.spec);
    const domain = [vpnDomain(network), vpnSearchDomain(network)].find((each) => nameKey(name).endsWith(`.${each}`));
    if (domain)
      return findEnd(cluster, name.slice(0, -domain.length - 1), "", { ...client, attachments: [attachment] });
  }
  return undefined;
};

/**
 * Finds what a name or an address belongs to: a service, task, container or node, in this order. Everything else is
 * outside of the cluster.
 * @param stack names of this stack have precedence
 * @param client of several services with the same name, it means the one on its networks
 */
export const findEnd = (cluster: ClusterView, name: string, stack = "", client?: Task): End => {
  const inDomain = client?.vpn && inVpnDomain(cluster, name, client);
  if (inDomain?.kind === "tasks") return inDomain;
  const near = new Set(client?.attachments.map(({ networkId }) => networkId));
  const services = servicesCalled(cluster, name, stack);
  const service =
    services.find(({ spec }) => spec?.task?.networks.some(({ target }) => near.has(target))) ?? services[0];
  if (service !== undefined) return endOfService(cluster, service);
  const task = taskCalled(cluster, name, stack) ?? (client && aliasedFor(cluster, name, client));
  if (task !== undefined) return endOfTask(cluster, task);
  const node = cluster.nodes.find(
    (each) => [each.id, each.status?.addr].includes(name) || isSameName(nodeName(each), name),
  );
  if (node !== undefined) return { kind: "node", name: nodeName(node), node };
  return ownerOf(cluster, name) ?? endWithShortId(cluster, name) ?? { kind: "outside", name };
};

/** The names of the services on a network. Undefined if there is no network with this name, or something else has it. */
export const servicesOn = (cluster: ClusterView, name: string, stack: string): string[] | undefined => {
  if (findEnd(cluster, name, stack).kind !== "outside") return undefined;
  const names = [`${stack}_${name}`, name];
  const network = cluster.networks.find((known) => names.includes(objectName(known)));
  return (
    network &&
    cluster.services
      .filter(({ spec }) => spec?.task?.networks.some(({ target }) => target === network.id))
      .map(({ spec }) => specName(spec))
  );
};

/** The name of a service, task or node that the user probably meant. */
export const similarName = (cluster: ClusterView, name: string): string | undefined => {
  const services = cluster.services.flatMap(namesOf);
  const tasks = cluster.tasks.filter(isStarted).map((task) => task.name);
  return closestName(nameKey(name), [...services, ...tasks, ...cluster.nodes.map(nodeName)]);
};

/** Like `findEnd`, for the end that sends: it must be in the cluster, and unique. Throws `not_found` or `invalid`. */
export const findClient = (cluster: ClusterView, name: string, stack = ""): Exclude<End, { kind: "outside" }> => {
  const services = servicesCalled(cluster, name, stack).map(objectName);
  if (services.length > 1)
    throw fieldError("invalid", "from", `"${name}" can be ${services.join(" or ")}`, "Write the full name");
  const end = findEnd(cluster, name, stack);
  if (end.kind !== "outside") return end;
  const similar = similarName(cluster, name);
  throw fieldError(
    "not_found",
    "from",
    `there is no service, task or node "${name}"`,
    similar === undefined ? "See `tsctl service ls` and `tsctl node ls`" : `Write ${similar}`,
  );
};
