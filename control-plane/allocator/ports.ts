// Allocates published ports. An ingress port belongs to one service of the cluster, on one address or on all. A host
// port belongs to one task on its node; the scheduler chooses it if the user gave no number. Which ports are in use
// is derived from the state.

import type { CodedText } from "#base/coded-text.ts";
import { fieldError } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import { meshPorts, portKey } from "#control-plane/state/keys.ts";
import { countsForCluster } from "#control-plane/state/reports/counts-for-cluster.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { overlayPorts, tunnelPort, vpnPort } from "#net/model/encryption.ts";
import type { Route } from "#proto/gen/route.ts";
import {
  NetworkAttachmentConfig,
  type Node,
  type PortConfig,
  PortMode,
  PortProtocol,
  type Service,
  type ServiceSpec,
  type Task,
  type TaskSpec,
} from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { isManager, isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { routesOf } from "#proto/model/route.ts";
import { isStandalone } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import {
  hasAddress,
  hostPorts,
  ingressPorts,
  portsConflict,
  portText,
  protocolName,
  samePort,
} from "#specs/network/ports.ts";

/** The range for ingress ports without a number, as in Swarm (manager/allocator/portallocator.go). */
export const FIRST_DYNAMIC = 30_000;
export const LAST_DYNAMIC = 32_767;

/** The ingress network gets the default route unless the user gave another network a priority of 1 or more. */
const INGRESS_PRIORITY = 1;

type Owner = { readonly reason: string | CodedText; readonly remedy: string };

/**
 * Checks for ports that can't be published on any node. A worker does not listen on the managers' port, but it may be
 * promoted, and a published port would then receive the connections to its manager.
 */
const ownerInCluster = (tx: ReadTx, { protocol, published }: PortConfig): Owner | undefined => {
  const remedy = "Publish another port";
  if (protocol === PortProtocol.TCP && published === MANAGER_PORT)
    return { reason: `${published}/tcp is the managers' port, and every node may become a manager`, remedy };
  if (protocol === PortProtocol.UDP && dataPathPorts(tx).includes(published))
    return { reason: `${published}/udp is a port on which nodes receive overlay traffic`, remedy };
  const isVpnPort = protocol === PortProtocol.UDP && published === vpnPort(tx.cluster()?.spec?.dataPathPort ?? 0);
  if (isVpnPort && tx.tasksOfService("").some(isVpnClient))
    return { reason: `${published}/udp is the port that VPN clients dial`, remedy };
  return undefined;
};

/** Throws `conflict` if the range from which the scheduler chooses has a port that the cluster needs. */
const checkRange = (tx: ReadTx, port: PortConfig, field: string): void => {
  if (port.range === undefined) return;
  const { first, last } = port.range;
  for (const published of [MANAGER_PORT, ...dataPathPorts(tx)]) {
    const owner = first <= published && published <= last ? ownerInCluster(tx, { ...port, published }) : undefined;
    if (owner !== undefined) throw fieldError("conflict", field, owner.reason, "Use a range without it");
  }
};

type Listening = { readonly node: Node; readonly text: string };

type Port = Pick<PortConfig, "protocol" | "published" | "hostIp">;
/** `user` is a standalone container, or the name of a program. */
type Use = { readonly port: Port; readonly node: Node; readonly user: Task | string };

/**
 * Returns a function that lists the programs and standalone containers with a port number, on any address. The nodes are read
 * once, when they are first needed: a service can publish a thousand ports.
 */
const usesIn = (tx: ReadTx): ((protocol: PortProtocol, published: number) => Use[]) => {
  function* ofPrograms(): Generator<Use> {
    for (const node of tx.all("node"))
      for (const { protocol, port, hostIp, owner } of node.description?.hostPorts ?? [])
        yield { port: { protocol, published: port, hostIp }, node, user: owner };
  }
  let programs: ReadonlyMap<string, Use[]> | undefined;
  return (protocol, published) => {
    programs ??= Map.groupBy(ofPrograms(), ({ port }) => portKey(port.protocol, port.published));
    const uses = [...(programs.get(portKey(protocol, published)) ?? [])];
    for (const user of tx.tasksByPort(protocol, published)) {
      const node = isStandalone(user) ? tx.get("node", user.nodeId) : undefined;
      if (node === undefined) continue;
      for (const port of user.ports)
        if (port.protocol === protocol && port.published === published) uses.push({ port, node, user });
    }
    return uses;
  };
};

/**
 * Returns a function that finds programs and standalone containers on ready nodes that use a port, one for each node. These
 * nodes don't accept connections for the published port, but the others do.
 */
export const listenersIn = (tx: ReadTx): ((port: PortConfig) => Listening[]) => {
  const usesOf = usesIn(tx);
  // A node without the address gets no connections for the service anyway.
  const relevant = (port: PortConfig): Use[] =>
    usesOf(port.protocol, port.published).filter(
      ({ port: used, node }) =>
        portsConflict(used, port) && isReady(node) && hasAddress(node.description?.addresses, port.hostIp),
    );
  return (port) =>
    [...Map.groupBy(relevant(port), ({ node }) => node).values()].map((uses) => {
      const { port: used, node, user } = uses[0]!;
      const name = nodeName(node);
      if (typeof user === "string")
        return { node, text: `${user || "a program"} on node ${name} listens on ${portText(used)}` };
      return { node, text: `container ${user.name} on node ${name} publishes ${portText(port)}` };
    });
};

type FindOwner = (port: PortConfig) => Owner | undefined;

/**
 * Finds out whether a port is used by a program or container on a manager or on most nodes, or by the task of a service in
 * mode host.
 */
const ownersOnNodes = (tx: ReadTx, serviceId: string): FindOwner => {
  const listenersOn = listenersIn(tx);
  return (port) => {
    const listening = listenersOn(port);
    if (listening.length > 0) {
      const isDecisive = countsForCluster(tx.all("node"));
      const first = listening.find(({ node }) => isDecisive([node])) ?? listening[0]!;
      if (isDecisive(listening.map(({ node }) => node)))
        return { reason: first.text, remedy: "Stop it there, or publish another port" };
    }
    const task = tx
      .tasksByPort(port.protocol, port.published)
      .find(
        (task) => !["", serviceId].includes(task.serviceId) && task.ports.some((used) => portsConflict(used, port)),
      );
    return (
      task && {
        reason: `task ${task.name} publishes ${portText(port)} on its node in mode host`,
        remedy: "Publish another port, or remove that task first",
      }
    );
  };
};

/** Finds out whether another service publishes a port, even if that service currently has no tasks. */
const ownersInServices =
  (tx: ReadTx, serviceId: string): FindOwner =>
  (port) => {
    const found = (service: Service, used: Port, mode: string): Owner => {
      const portName = `${protocolName(port.protocol)} port ${port.published}`;
      const where = used.hostIp === "" ? "" : ` on ${used.hostIp}`;
      const args = { service: objectName(service), port: port.published, mode };
      const text = `service ${args.service} publishes ${portName}${where} in mode ${mode}`;
      if (used.hostIp === "" && port.hostIp !== "")
        return {
          reason: coded("port_taken", args, `${text}, on all addresses`),
          remedy: "Give that service an address too, or publish another port",
        };
      const other =
        used.hostIp === "" ? "Publish another port" : "Publish another port, or this one on another address";
      return { reason: coded("port_taken", args, text), remedy: `${other}, or remove that service first` };
    };
    for (const holder of tx.servicesByPort(port.protocol, port.published)) {
      const used = holder.id === serviceId ? undefined : meshPorts(holder).find((other) => portsConflict(other, port));
      if (used !== undefined) return found(holder, used, "ingress");
    }
    if (port.mode !== PortMode.INGRESS) return undefined;
    for (const holder of tx.servicesByHostPort(port.protocol, port.published)) {
      if (holder.id === serviceId || holder.pendingDelete) continue;
      const used = hostPorts(holder.ports).find((other) => portsConflict(other, port));
      if (used !== undefined) return found(holder, used, "host");
    }
    return undefined;
  };

const isKept = (current: readonly PortConfig[], port: PortConfig): boolean =>
  current.some((known) => known.mode === port.mode && known.hostIp === port.hostIp && portsConflict(known, port));

/** The number that was allocated earlier for a port without a fixed number, or 0. @param used numbers of its protocol */
const keptNumber = (current: readonly PortConfig[], port: PortConfig, used: ReadonlySet<number>): number =>
  current.find(
    (known) =>
      known.mode === port.mode &&
      known.protocol === port.protocol &&
      known.target === port.target &&
      known.published >= FIRST_DYNAMIC &&
      known.published <= LAST_DYNAMIC &&
      !used.has(known.published),
  )?.published ?? 0;

/**
 * Yields the numbers that nothing on any node uses, then those that only programs and containers on workers use. Throws
 * `exhausted` after the last one.
 * @param used numbers of the service's other ports, which may grow meanwhile
 */
function* freeNumbers(
  tx: ReadTx,
  serviceId: string,
  protocol: PortProtocol,
  used: ReadonlySet<number>,
): Generator<number, never> {
  const usesOf = usesIn(tx);
  const isTaken = (published: number): boolean =>
    used.has(published) ||
    tx.serviceByPort(protocol, published) !== undefined ||
    tx.tasksByPort(protocol, published).some((task) => !isStandalone(task)) ||
    tx.servicesByHostPort(protocol, published).some(({ id }) => id !== serviceId);
  const isOnManager = ({ node }: Use): boolean => isManager(node);
  for (const isAvoided of [() => true, isOnManager])
    for (let published = FIRST_DYNAMIC; published <= LAST_DYNAMIC; published++)
      if (!isTaken(published) && !usesOf(protocol, published).some(isAvoided)) yield published;
  throw fieldError(
    "exhausted",
    "ports",
    `no ${protocolName(protocol)} port from ${FIRST_DYNAMIC} to ${LAST_DYNAMIC} is free`,
    "Remove published ports, or name a published port outside of that range",
  );
}

/**
 * Allocates the ports of a valid spec, in its order. Host ports without a number keep 0, because the scheduler chooses
 * one on each task's node. Throws TswarmError `conflict`, which names the user of the port, or `exhausted`.
 * @param current the service's allocated ports. They are kept without another check.
 */
export const allocatePorts = (
  tx: ReadTx,
  { ports }: Pick<ServiceSpec, "ports">,
  current: readonly PortConfig[],
  serviceId: string,
): PortConfig[] => {
  const byProtocol = Map.groupBy(ports, ({ protocol }) => protocol);
  const numbers = new Map(
    [...byProtocol].map(([protocol, given]) => {
      const used = new Set(given.map(({ published }) => published));
      return [protocol, { used, free: freeNumbers(tx, serviceId, protocol, used) }];
    }),
  );
  const [ownerInServices, ownerOnNodes] = [ownersInServices(tx, serviceId), ownersOnNodes(tx, serviceId)];
  return ports.map((port, i) => {
    if (port.published === 0) {
      checkRange(tx, port, `ports[${i}].range`);
      if (port.mode === PortMode.HOST) return port;
      const { used, free } = numbers.get(port.protocol)!;
      const published = keptNumber(current, port, used) || free.next().value;
      used.add(published);
      return { ...port, published };
    }
    if (isKept(current, port)) return port;
    const mesh = port.mode === PortMode.INGRESS;
    const owner = ownerInCluster(tx, port) ?? ownerInServices(port) ?? (mesh ? ownerOnNodes(port) : undefined);
    if (owner !== undefined) throw fieldError("conflict", `ports[${i}].published`, owner.reason, owner.remedy);
    return port;
  });
};

/** Like `allocatePorts`, for a service. Also says whether one of its numbers is published on several addresses. */
export const allocateServicePorts = (
  tx: ReadTx,
  spec: Pick<ServiceSpec, "ports">,
  current: readonly PortConfig[],
  serviceId: string,
): Pick<Service, "ports" | "portsByAddress"> => {
  const ports = allocatePorts(tx, spec, current, serviceId);
  const own = Map.groupBy(ingressPorts(ports), ({ protocol, published }) => portKey(protocol, published));
  const isShared = ({ protocol, published }: PortConfig): boolean =>
    own.get(portKey(protocol, published))!.length > 1 ||
    tx.servicesByPort(protocol, published).some(({ id }) => id !== serviceId);
  const isByAddress = ingressPorts(ports).some((port) => port.hostIp !== "" && isShared(port));
  return { ports, portsByAddress: isByAddress || undefined };
};

/** Warns about addresses of ports that no node has. They may be floating addresses, or typing errors. */
export const addressWarnings = (tx: ReadTx, ports: readonly PortConfig[]): string[] => {
  const isPresent = (hostIp: string): boolean =>
    [...tx.all("node")].some(({ description }) => hasAddress(description?.addresses, hostIp));
  const missing = [...new Set(ports.map(({ hostIp }) => hostIp))].filter(
    (hostIp) => hostIp !== "" && !isPresent(hostIp),
  );
  return missing.map((hostIp) => `no node has the address ${hostIp}: its ports accept connections when a node gets it`);
};

/** Checks whether the allocated ports differ from the spec, or an ingress port has no number yet. */
export const lacksPorts = ({ ports }: Pick<ServiceSpec, "ports">, allocated: readonly PortConfig[]): boolean =>
  ports.length !== allocated.length ||
  ports.some((port, i) => {
    const chosen = port.published === 0 && port.mode === PortMode.INGRESS;
    const has = allocated[i]!;
    return !samePort(chosen ? { ...port, published: has.published || -1 } : port, has);
  });

/**
 * Checks whether a task with these ports must be attached to the ingress network. That is the case for ingress ports,
 * for routes, and for host ports if the node can't reach the task on any of its other networks.
 */
export const needsIngress = (
  tx: ReadTx,
  task: TaskSpec | undefined,
  ports: readonly PortConfig[],
  routes: readonly Route[] = [],
): boolean => {
  if (ingressPorts(ports).length > 0 || routes.length > 0) return true;
  if (ports.length === 0) return false;
  const drivers = (task?.networks ?? []).map(({ target }) => tx.get("network", target)?.spec?.driver ?? "");
  // On networks of these drivers the node itself can reach the container.
  return !drivers.map(driverProperties).some((driver) => driver.takesHostPorts || driver.interfaces === "node");
};

const portsFor = (tx: ReadTx, task: Task): readonly PortConfig[] =>
  isStandalone(task) ? requestedPorts(task) : (tx.get("service", task.serviceId)?.ports ?? []);

const requestedPorts = (task: Task): readonly PortConfig[] => (isOnlyCreated(task) ? [] : task.requestedPorts);

/** The host ports of a new task. */
export const portsOfTask = (tx: ReadTx, task: Task): PortConfig[] => hostPorts(portsFor(tx, task));

/** The networks of a new task: those of its spec, and the ingress network if its ports or routes need it. */
export const networksOfTask = (tx: ReadTx, task: Task): NetworkAttachmentConfig[] => {
  if (isOnlyCreated(task)) return [];
  const networks = task.spec?.networks ?? [];
  if (!needsIngress(tx, task.spec, portsFor(tx, task), routesOf(tx.get("service", task.serviceId)))) return networks;
  const target = tx.ingressNetwork()?.id ?? "ingress";
  return [...networks, NetworkAttachmentConfig.fromPartial({ target, gatewayPriority: INGRESS_PRIORITY })];
};

/** The task has a former version, and only the ports or routes that an update has added need this network. */
export const canDoWithout = (tx: ReadTx, task: Task, networkId: string): boolean => {
  const service = tx.get("service", task.serviceId);
  if (service?.previousSpec === undefined || task.specVersion === service.specVersion) return false;
  const { ports, routes } = service.previousSpec;
  return (
    networkId === tx.ingressNetwork()?.id && !needsIngress(tx, task.spec, [...ports, ...portsOfTask(tx, task)], routes)
  );
};

const dataPathPorts = (tx: ReadTx): readonly number[] => {
  const { spec, tunnels } = tx.cluster() ?? {};
  if (!spec?.dataPathPort) return [];
  return [...overlayPorts(spec.dataPathPort), ...(tunnels || spec.tunnel ? [tunnelPort(spec.dataPathPort)] : [])];
};
