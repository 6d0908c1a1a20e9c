// The allocator gives addresses to tasks (NEW → PENDING), virtual IPs and ports to services, subnets and VNIs to
// networks, and addresses on the ingress network to nodes. It also ends the quarantine of released addresses. It keeps
// no state of its own.

import { TswarmError } from "#base/errors.ts";
import { ADDRESS_QUARANTINE_MS } from "#control-plane/state/apply.ts";
import { withoutLength } from "#control-plane/state/keys.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { contains } from "#net/model/cidr.ts";
import {
  type Network,
  type NetworkAttachment,
  type NetworkSpec,
  NodeState,
  type Service,
  type Task,
  TaskState,
  TaskStatus,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName, specName } from "#proto/model/object-names.ts";
import { isWanted } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";
import { type Lookups, newLookups, type Pair, pinnedOn, waitText } from "./addresses.ts";
import { attach, leavingClient, nameInterfaces } from "./attach.ts";
import { heirOf } from "./heirs.ts";
import { completeNodes } from "./node-addresses.ts";
import { formerAddresses, holderText, pinHolder, pinOf } from "./pins.ts";
import { allocateServicePorts, canDoWithout, lacksPorts, networksOfTask, portsOfTask } from "./ports.ts";
import { leavingHolder, pairForSlot, setAside } from "./slot-addresses.ts";
import { allocateSubnets, allocateVni, needsSubnet, needsVni } from "./subnets.ts";
import { allocateVips, lacksVips } from "./vips.ts";

/** Explains why a pinned address is not available yet. */
const pinHeldText = (tx: Tx, network: Network, address: string, holder: string): string => {
  const name = objectName(network);
  if (holder.startsWith("lease/"))
    return `network ${name}: the pinned address ${address} is quarantined for a few seconds after its release.`;
  const task = tx.get("task", holder.slice("task/".length));
  const node = task === undefined ? undefined : tx.get("node", task.nodeId);
  const text = `network ${name}: the pinned address ${address} is held by ${holderText(tx, holder)}.`;
  if (node?.status?.state !== NodeState.NODE_DOWN) return `${text} This task gets it when that one has ended.`;
  const hostname = nodeName(node);
  return `${text} That node is down: bring it back, or remove it (tsctl node rm --force ${hostname}). Removing it gives up its volumes.`;
};

/** Explains which pinned address is held by something else. Undefined if the task can have its pinned addresses. */
const heldPin = (tx: Tx, network: Network, pin: Pair, task: Task): string | undefined => {
  for (const address of [pin.ipv4, pin.ipv6]) {
    const holder = address === "" ? undefined : pinHolder(tx, network, address, task);
    if (holder !== undefined) return pinHeldText(tx, network, address, holder);
  }
  return undefined;
};

/** Explains why the default bridge or the ingress network waits for its subnets. */
const whyNoSubnet = (tx: Tx, spec: NetworkSpec): string => {
  try {
    allocateSubnets(tx, spec);
    return "no node is ready";
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    return error.issues.map(({ reason, remedy }) => `${reason}. ${remedy}.`).join(" ");
  }
};

const handoverText = (network: Network, leaving: Task): string =>
  `network ${objectName(network)}: task ${leaving.name} still has the address for this task`;

const orderHint = (tx: Tx, { serviceId, createReason }: Task): string =>
  tx.get("service", serviceId)?.spec?.update?.order === UpdateOrder.START_FIRST && createReason?.code !== "scale"
    ? " With --update-order stop-first, a replacement takes the old task's address."
    : "";

/** All attachments of a task, or the reason why it must wait. A task never gets only some of those that it needs. */
const attachmentsOf = (tx: Tx, ctx: WriteContext, task: Task, lookups: Lookups): NetworkAttachment[] | string => {
  const attachments: NetworkAttachment[] = [];
  // In its first run, a container has the claims of the one that it replaces.
  const heir = task.attachments.length === 0 ? { ...task, ...ctx.predecessorOf?.(task) } : task;
  for (const config of networksOfTask(tx, task)) {
    const { target } = config;
    if (attachments.some((a) => a.networkId === target)) continue;
    const network = tx.get("network", target);
    if (network?.spec === undefined) return `network ${target} no longer exists`;
    const name = specName(network.spec);
    if (needsSubnet(network.spec) && network.subnets.length === 0)
      return `network ${name} has no subnet yet: ${whyNoSubnet(tx, network.spec)}`;
    const leaving = leavingClient(tx, network, task, config);
    if (leaving !== undefined) return handoverText(network, leaving);
    const pin = pinOf(config, task.slot);
    const isInside = (address: string): boolean => network.subnets.some(({ subnet }) => contains(subnet, address));
    const outside = [pin.ipv4, pin.ipv6].find((address) => address !== "" && !isInside(address));
    if (outside !== undefined) return `network ${name}: the pinned address ${outside} is not in any of its subnets`;
    const held = heldPin(tx, network, pin, heir);
    if (held !== undefined) return held;
    const former = formerAddresses(tx, network, heir);
    const wanted = { ipv4: pin.ipv4 || former.ipv4, ipv6: pin.ipv6 || former.ipv6 };
    const result = pairForSlot(tx, network, task, wanted, lookups);
    if ("full" in result) {
      const holder = leavingHolder(tx, task, { network, family: result.full }, lookups);
      if (holder !== undefined) return handoverText(network, holder);
      if (canDoWithout(tx, task, target)) continue;
      return waitText(tx, network, result.full, lookups) + orderHint(tx, task);
    }
    attachments.push(attach(tx, network, result.pair, task, config));
  }
  return nameInterfaces(tx, attachments);
};

/** Ends the quarantine of addresses that the task takes over from the previous task of its slot or its last run. */
const endQuarantineOf = (tx: Tx, attachments: readonly NetworkAttachment[]): void => {
  for (const { networkId, ipv4, ipv6 } of attachments)
    for (const prefix of [ipv4, ipv6]) if (prefix !== "") tx.delete("lease", `${networkId}/${withoutLength(prefix)}`);
};

const BLANK_STATUS = TaskStatus.fromPartial({});

const allocateTask = (tx: Tx, ctx: WriteContext, task: Task, lookups: Lookups): void => {
  const attachments = attachmentsOf(tx, ctx, task, lookups);
  const error = typeof attachments === "string" ? taskError("no_address", {}, attachments) : undefined;
  const status = { ...BLANK_STATUS, ...task.status, ...errorFields(error), at: ctx.now };
  if (typeof attachments !== "string") {
    const pending = { ...status, state: TaskState.TASK_PENDING, message: "waiting for a node" };
    endQuarantineOf(tx, attachments);
    tx.put("task", { ...task, attachments, ports: portsOfTask(tx, task), status: pending });
  } else if (task.status?.error !== attachments) tx.put("task", { ...task, status });
};

/** Frees addresses whose quarantine is over, unless they are kept for a slot. Returns when the next quarantine ends. */
const endQuarantines = (tx: Tx, now: number, lookups: Lookups): number | undefined => {
  let next: number | undefined;
  for (const lease of [...tx.all("lease")]) {
    // 0 if the address was released in this transaction; `apply` sets the time.
    const freeAfter = lease.freeAfter || now + ADDRESS_QUARANTINE_MS;
    if (freeAfter > now) next = Math.min(next ?? freeAfter, freeAfter);
    else if (heirOf(tx, lease) === undefined || pinnedOn(tx, lease.networkId, lookups).has(lease.address))
      tx.delete("lease", lease.id);
  }
  return next;
};

const freesIngressAddress = (tx: Tx): boolean =>
  [...tx.written("lease")].some(
    ({ before, after }) => before && !after && before.networkId === tx.ingressNetwork()?.id,
  );

/**
 * Allocates subnets and VNIs for networks without them. The default networks are created with the cluster, but get
 * their subnets only when a node has reported its routes, so that they don't overlap.
 */
const completeNetworks = (tx: Tx): void => {
  if (![...tx.all("node")].some(isReady)) return;
  for (const network of [...tx.all("network")]) {
    const { spec } = network;
    if (spec === undefined || !needsSubnet(spec)) continue;
    const lacksVni = needsVni(spec) && network.vni === 0;
    if (network.subnets.length > 0 && !lacksVni) continue;
    ignoreRefusal(() => {
      const subnets = network.subnets.length > 0 ? network.subnets : allocateSubnets(tx, spec);
      tx.put("network", { ...network, subnets, vni: lacksVni ? allocateVni(tx, spec) : network.vni });
    });
  }
};

const isIncomplete = (tx: Tx, { spec, pendingDelete, vips, ports }: Service): boolean =>
  spec !== undefined && !pendingDelete && (lacksVips(tx, spec, vips) || lacksPorts(spec, ports));

const completeService = (tx: Tx, service: Service): void => {
  const spec = service.spec!;
  if (lacksVips(tx, spec, service.vips))
    ignoreRefusal(() => tx.put("service", { ...service, vips: allocateVips(tx, spec, service.vips) }));
  if (lacksPorts(spec, service.ports))
    ignoreRefusal(() => {
      const allocated = allocateServicePorts(tx, spec, service.ports, service.id);
      tx.put("service", { ...tx.get("service", service.id)!, ...allocated });
    });
};

/** Ignores a refused allocation, because the next pass tries it again. */
const ignoreRefusal = (write: () => void): void => {
  try {
    write();
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
  }
};

/** The objects to process. Without a scope these are all objects, and all tasks in state NEW. */
export type Scope = {
  /** Task ids. */
  readonly tasks: Iterable<string>;
  /**
   * Service ids. Undefined for all services, networks and nodes, because a change may have made addresses available.
   */
  readonly services: Iterable<string> | undefined;
  /**
   * For operations of users: they leave the end of quarantines to the leader loop. Several at the same time would all delete
   * the same ones, and all but one would be refused.
   */
  readonly isConcurrent?: boolean;
};

/**
 * Runs the allocator once. `wakeAt` is the end of the next quarantine (ms since the epoch). Tasks without an address
 * should be tried again then. The services in `incomplete` lacked virtual IPs or ports, and belong into the scope of the next run too.
 * @param last the last allocated addresses, kept between runs (see `newLookups`)
 */
export const allocate = (
  tx: Tx,
  ctx: WriteContext,
  scope?: Scope,
  last?: Map<string, string>,
): { readonly wakeAt?: number; readonly incomplete?: readonly string[] } => {
  const lookups = newLookups(last);
  const wakeAt = scope?.isConcurrent ? undefined : endQuarantines(tx, ctx.now, lookups);
  if (!scope?.isConcurrent) for (const task of tx.newReplacements().filter(isWanted)) setAside(tx, task, lookups);
  if (scope?.services === undefined) {
    completeNetworks(tx);
    completeNodes(tx, last);
  } else if (freesIngressAddress(tx)) {
    // Nodes and proxies that wait for an address come before other tasks.
    completeNodes(tx, last);
  }
  const services = scope?.services && [...scope.services].flatMap((id) => tx.get("service", id) ?? []);
  const incomplete = (services ?? [...tx.all("service")]).filter((service) => isIncomplete(tx, service));
  for (const service of incomplete) completeService(tx, service);
  for (const id of scope?.tasks ?? tx.newTasks().map((t) => t.id)) {
    const task = tx.get("task", id);
    if (task === undefined || (task.status?.state ?? 0) !== TaskState.TASK_NEW) continue;
    if (!isWanted(task)) continue;
    allocateTask(tx, ctx, task, lookups);
  }
  return {
    ...(wakeAt !== undefined && { wakeAt }),
    ...(incomplete.length > 0 && { incomplete: incomplete.map(({ id }) => id) }),
  };
};
