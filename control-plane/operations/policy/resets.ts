// Warns of allowed connections that a first `allow_from` resets. Until then, containers arrive at a published port with the address of a
// node, and an open connection can't change its address.
import { firstOf } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { PolicyMode, type Workload } from "#proto/gen/policy.ts";
import { type PortConfig, PortProtocol, type Task } from "#proto/gen/types.ts";
import { isRunning } from "#proto/model/task.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { hasPort } from "#specs/policy/server-port.ts";
import { type Connection, verdictOf } from "#specs/policy/verdict.ts";
import { type NetworkOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

const OF_CONTAINERS: readonly string[] = ["name", "stack", "network", "label"];

/** @param ports those that were published before the change */
const resetWarnings = (before: Workload, after: Workload, ports: readonly PortConfig[]): string[] => {
  const former = before.policy?.allowFrom && before.policy.mode;
  const wasAudited = former === PolicyMode.POLICY_AUDIT;
  const rules = after.policy?.allowFrom?.rules;
  if (rules === undefined || (former !== undefined && !wasAudited)) return [];
  const affected = ports.flatMap(({ protocol, target, published }) => {
    if (protocol === PortProtocol.UDP) return [];
    const to = { kind: "workload", workload: after } as const;
    const name = protocol === PortProtocol.SCTP ? "sctp" : "tcp";
    const connection: Connection = { from: { kind: "node" }, to, protocol: name, port: target };
    if (verdictOf(connection).outcome !== "denied") return [];
    const allowing = rules.filter(
      (rule) => hasPort(rule, connection) && OF_CONTAINERS.includes(peerOf(rule.peer).kind),
    );
    return allowing.map(({ peer }) => `from ${peer} to the published port ${published || target}`);
  });
  if (affected.length === 0) return [];
  const list = firstOf([...new Set(affected)], "more").join(", ");
  if (wasAudited)
    return [`if a connection ${list} of ${after.name} has been open since before mode audit, it is reset once`];
  const remedy = "These clients must reconnect. A policy that begins in mode audit gives them time for that";
  return [`allow_from of ${after.name} resets open connections once, although it allows them: ${list}. ${remedy}`];
};

const networksIn =
  (tx: ReadTx): NetworkOf =>
  (id) =>
    tx.get("network", id);

/** Remembers the services with these names. The returned function compares them with what has their names then. */
export const watchResets = (tx: ReadTx, names: readonly string[]): (() => string[]) => {
  const servers = names
    .flatMap((name) => tx.serviceByName(name) ?? [])
    .filter(({ id, ports }) => ports.length > 0 && tx.tasksOfService(id).some(isRunning))
    .map((service) => ({ before: workloadOfService(service, networksIn(tx)), ports: service.ports }));
  return () =>
    servers.flatMap(({ before, ports }) => {
      const after = tx.get("service", before.id);
      return after ? resetWarnings(before, workloadOfService(after, networksIn(tx)), ports) : [];
    });
};

export const containerResetWarnings = (tx: ReadTx, before: Task, after: Task): string[] => {
  const workloadOf = (task: Task): Workload => workloadOfContainer(task, networksIn(tx));
  return isRunning(before) ? resetWarnings(workloadOf(before), workloadOf(after), before.ports) : [];
};
