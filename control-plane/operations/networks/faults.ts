// Adds and removes injected faults. A fault that can have no effect is refused, because a test with it would prove nothing.
import { fieldError, type TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { tasksAt } from "#control-plane/operations/networks/fault-ends.ts";
import { networksOf } from "#control-plane/operations/policy/enforceable.ts";
import { existingCluster, resolveNode } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type AddFaultRequest, Fault, FaultEnd, type FaultSpec } from "#proto/gen/fault.ts";
import type { Network, Node } from "#proto/gen/types.ts";
import { faultsOf } from "#proto/model/fault.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { checkFault, faultPrefix, MAX_FAULTS } from "#specs/network/fault.ts";

/** Ids are part of names in nftables. */
const ID = /^[a-z0-9]{12}$/;

type Field = "from" | "to";

const unknownEnd = (field: Field): TswarmError =>
  fieldError(
    "not_found",
    field,
    "there is no such service, container, node or address",
    "See `tsctl net fault add --help`",
  );

/** The end with its name, and without properties that have no meaning for its kind. */
const resolveEnd = (state: ReadTx, field: Field, given: FaultEnd | undefined): FaultEnd => {
  const { serviceId, slot, nodeId, taskId, prefix } = FaultEnd.fromPartial(given ?? {});
  const node = nodeId === "" ? undefined : resolveNode(state, nodeId);
  if (serviceId !== "") {
    const service = state.get("service", serviceId);
    if (service === undefined) throw unknownEnd(field);
    const name = [objectName(service), slot, node && nodeName(node)].filter(Boolean).join(".");
    return FaultEnd.fromPartial({ name, serviceId, slot, nodeId: node?.id });
  }
  if (node !== undefined) return FaultEnd.fromPartial({ name: nodeName(node), nodeId: node.id });
  const task = state.get("task", taskId);
  if (task?.networkOwner) {
    const owner = state.get("task", task.networkOwner)?.name ?? task.networkOwner;
    throw fieldError("unsupported", field, `${task.name} uses the network of ${owner}`, `Name ${owner} instead`);
  }
  if (task !== undefined) return FaultEnd.fromPartial({ name: task.name, taskId });
  const canonical = field === "to" ? faultPrefix(prefix) : undefined;
  if (canonical === undefined) throw unknownEnd(field);
  return FaultEnd.fromPartial({ name: canonical.replace(/(?<=\.\d+)\/32$|\/128$/, ""), prefix: canonical });
};

/** Empty for nodes and addresses, and if the networks are not known yet. */
const networksAt = (state: ReadTx, end: FaultEnd): Network[] => {
  const spec = state.get("service", end.serviceId)?.spec?.task ?? state.get("task", end.taskId)?.spec;
  return spec === undefined ? [] : networksOf(state, spec, tasksAt(state, end));
};

const requireInterfaces = (field: Field, { name }: FaultEnd, networks: readonly Network[]): void => {
  const kinds = networks.map(({ spec }) => driverProperties(spec?.driver).interfaces);
  if (kinds.includes("node")) {
    const reason = `${name} is on the network host, where its packets can't be told from those of its node`;
    throw fieldError("unsupported", field, reason, field === "to" ? "Write NODE:PORT" : "Run it on another network");
  }
  if (kinds.includes("none")) throw fieldError("unsupported", field, `${name} has no network`, "Connect it to one");
};

const requirePath = (state: ReadTx, from: FaultEnd, to: FaultEnd): void => {
  if (sameData(from, to) && (from.taskId !== "" || from.slot !== 0))
    throw fieldError("invalid", "to", `the packets from ${from.name} to itself pass no network`, "Name another target");
  const [own, others] = [networksAt(state, from), networksAt(state, to)];
  requireInterfaces("from", from, own);
  requireInterfaces("to", to, others);
  const isReached = ({ id, spec }: Network): boolean =>
    driverProperties(spec?.driver).needsParent || own.some((network) => network.id === id);
  if (own.length === 0 || others.length === 0 || others.some(isReached)) return;
  const reason = `${from.name} and ${to.name} have no common network, so no packet would be affected`;
  throw fieldError("invalid", "to", reason, "For a published port, write NODE:PORT");
};

/** The nodes that apply a fault at present. */
export const nodesOfFault = (state: ReadTx, { from }: FaultSpec): Node[] => {
  const ids = new Set([from!.nodeId, ...tasksAt(state, from!).map(({ nodeId }) => nodeId)]);
  return [...ids].flatMap((id) => state.get("node", id) ?? []);
};

const lacksNetem = ({ description }: Node): boolean => Boolean(description?.capabilities.netem);
const noNetem = (node: Node): string => `the kernel of ${nodeName(node)} has no netem, which a delay needs`;

/** Why a fault may not be in force on some nodes. */
export const faultWarnings = (state: ReadTx, spec: FaultSpec): string[] =>
  nodesOfFault(state, spec).flatMap((node) => {
    if (isLost(node)) return `${nodeName(node)} is down, and learns of changes when it is back`;
    return spec.delayMs > 0 && lacksNetem(node) ? noNetem(node) : [];
  });

const requireNetem = (state: ReadTx, spec: FaultSpec): void => {
  const all = [...state.all("node")];
  const lacking = nodesOfFault(state, spec).find(lacksNetem) ?? (all.every(lacksNetem) ? all[0] : undefined);
  if (lacking === undefined) return;
  throw fieldError(
    "unsupported",
    "delay",
    noNetem(lacking),
    "Install the module sch_netem there and restart the agent",
  );
};

/** A repeated request returns the same fault. */
export const addFault = (tx: Tx, ctx: WriteContext, { id, spec: given }: AddFaultRequest): Fault => {
  const cluster = existingCluster(tx);
  const faults = faultsOf(cluster);
  if (!ID.test(id))
    throw fieldError("invalid", "id", "it is not the id of a fault", "Use 12 random characters of a-z and 0-9");
  if (given === undefined) throw fieldError("invalid", "spec", "it is missing", "Describe the fault");
  checkFault(given);
  const spec = { ...given, from: resolveEnd(tx, "from", given.from), to: resolveEnd(tx, "to", given.to) };
  const same = faults.find((fault) => fault.id === id);
  if (same !== undefined && sameData(same.spec, spec)) return same;
  if (same !== undefined) throw fieldError("conflict", "id", "another fault has it", "Use a random one");
  if (faults.length >= MAX_FAULTS)
    throw fieldError(
      "exhausted",
      "fault",
      `a cluster can have ${MAX_FAULTS} faults`,
      "Remove one with `tsctl net fault rm`",
    );
  requirePath(tx, spec.from, spec.to);
  if (spec.delayMs > 0) requireNetem(tx, spec);
  const fault = Fault.fromPartial({ id, spec, createdAt: ctx.now });
  tx.put("cluster", { ...cluster, injected: { faults: [...faults, fault] } });
  return fault;
};

export const dropFaults = (tx: Tx, isDropped: (fault: Fault) => boolean): void => {
  const cluster = existingCluster(tx);
  const faults = faultsOf(cluster).filter((fault) => !isDropped(fault));
  if (faults.length === faultsOf(cluster).length) return;
  tx.put("cluster", { ...cluster, injected: faults.length > 0 ? { faults } : undefined });
};

/** @param prefix of the id */
export const removeFault = (tx: Tx, prefix: string): Fault => {
  const [fault, other] = faultsOf(tx.cluster()).filter(({ id }) => prefix !== "" && id.startsWith(prefix));
  if (fault === undefined)
    throw fieldError(
      "not_found",
      "fault",
      `there is no fault "${prefix}"; it may have ended`,
      "See `tsctl net fault ls`",
    );
  if (other !== undefined)
    throw fieldError("invalid", "fault", `several ids begin with "${prefix}"`, "Write the whole id");
  dropFaults(tx, ({ id }) => id === fault.id);
  return fault;
};
