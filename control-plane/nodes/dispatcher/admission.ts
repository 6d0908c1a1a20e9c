// Validates all reports of agents about their node and tasks before they are written to the state or sent to other
// nodes.

import { fieldError, TswarmError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import type { Connections } from "#control-plane/nodes/dispatcher/connections.ts";
import type { DescriptionLimit } from "#control-plane/nodes/dispatcher/description-limit.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import { type Operation, writeAll } from "#control-plane/nodes/dispatcher/write-all.ts";
import { isVoid } from "#control-plane/nodes/identity/present-peer.ts";
import type { Refusals } from "#control-plane/nodes/identity/refusals.ts";
import { checkNodeVersion } from "#control-plane/operations/cluster/cluster-version.ts";
import { claimAddress } from "#control-plane/operations/nodes/node-claims.ts";
import {
  applyNodeSession,
  applyTaskStatuses,
  recordCertificate,
  withSession,
} from "#control-plane/operations/nodes/nodes.ts";
import {
  type AcceptedDescription,
  acceptDescription,
  acceptStatuses,
  callerAddress,
  checkNodeAddress,
  comesFrom,
  MOST_STATUSES,
} from "#control-plane/state/reports/node-report.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { SessionStart, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { NodeDescription } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const LOOPBACK = "127.0.0.1";

const addressTaken = (): TswarmError =>
  fieldError("conflict", "addr", "another node connects from this address", "Choose another one with --advertise-addr");

type Sender = Pick<Session, "nodeId" | "address">;

export type Admission = {
  /**
   * Writes the node's address, description and statuses, and then calls `begin` to create the session. Throws
   * TswarmError `invalid` if the node's address is not valid, `conflict` if another node has it, and
   * `unsupported` if its version is too old.
   */
  open<T>(start: SessionStart, context: RpcContext, begin: () => T): Promise<T>;
  description(sender: Sender, given: NodeDescription): AcceptedDescription;
  /** The statuses that can be written: the last valid one of each task of this node. */
  statuses(sender: Sender, given: readonly TaskStatusUpdate[]): TaskStatusUpdate[];
};

export type AdmissionOptions = {
  readonly replicated: ReplicatedState;
  readonly logger: Logger;
  readonly refusals: Pick<Refusals, "note">;
  readonly descriptions: DescriptionLimit;
  readonly connections: Pick<Connections, "isAt" | "sessions">;
};

/** One operation per status, so that a status that can't be written does not block the others. */
export const statusWrites = (nodeId: string, updates: readonly TaskStatusUpdate[]): Operation[] =>
  updates.map((update) => (tx, ctx) => applyTaskStatuses(tx, ctx, nodeId, [update]));

export const createAdmission = ({
  replicated,
  logger,
  refusals,
  descriptions,
  connections,
}: AdmissionOptions): Admission => {
  /** Opens sessions with the same node address one after another, so that only one node can get the address. */
  const opening = new KeyedMutex();

  const description: Admission["description"] = ({ nodeId, address }, given) => {
    const accepted = acceptDescription(given);
    if (accepted.isInvalid)
      refusals.note(nodeId, address, `its description is partly invalid: see \`tsctl node inspect ${nodeId}\``);
    return accepted;
  };

  const statuses: Admission["statuses"] = ({ nodeId, address }, given) => {
    if (given.length > MOST_STATUSES) refusals.note(nodeId, address, "too many task statuses in one message");
    const own = new Map<string, TaskStatusUpdate>();
    // An agent may still report tasks that were already removed.
    for (const update of given.slice(0, MOST_STATUSES))
      if (replicated.state.get("task", update.taskId)?.nodeId === nodeId) own.set(update.taskId, update);
    const accepted = acceptStatuses([...own.values()]);
    if (accepted.length < own.size) refusals.note(nodeId, address, "a task status that an agent may not report");
    return accepted;
  };

  /** Writes the data of a new session. Returns the description if it was not written because of the rate limit. */
  const register = async (
    advertised: string,
    start: SessionStart,
    { peer, address }: RpcContext,
  ): Promise<AcceptedDescription | undefined> => {
    const { nodeId, certificate } = peer!;
    const sender = { nodeId, address };
    const [known, source] = [replicated.state.get("node", nodeId), callerAddress(address)];
    const addr = known ? withSession(known, advertised, source, start.description).status!.addr : advertised;
    // A node can take over an address from another node only if it connects from that address.
    const mayTake = (other: string): boolean => comesFrom(address, addr) && !connections.isAt(other, addr);
    // Check first, so that a refused node writes nothing.
    checkNodeVersion(replicated.state, start.description);
    claimAddress(replicated.state.begin(), replicated.context(), nodeId, addr, mayTake);
    for (const other of replicated.state.nodesByAddress(addr))
      if (other.id !== nodeId) connections.sessions.get(other.id)?.end(addressTaken());
    const accepted = description(sender, start.description ?? NodeDescription.fromPartial({}));
    const isWritten = descriptions.admit(nodeId, accepted);
    const described = isWritten ? accepted : { description: undefined };
    const describe: Operation = (tx, ctx) => {
      // The required version may have risen since.
      checkNodeVersion(tx, start.description);
      claimAddress(tx, ctx, nodeId, addr, mayTake);
      applyNodeSession(tx, ctx, nodeId, { ...described, addr: advertised, source });
      // The certificate of this session may have been replaced in the meantime.
      if (certificate && !isVoid(tx, peer!)) recordCertificate(tx, nodeId, certificate);
    };
    const writes = [describe, ...statusWrites(nodeId, statuses(sender, start.statuses))];
    const failed = await writeAll(replicated.write, writes);
    const [error] = failed.values();
    if (failed.has(describe)) throw error;
    if (error) logger.warn("failed to write task statuses", { nodeId, error, count: failed.size });
    return isWritten ? undefined : accepted;
  };

  return {
    description,
    statuses,
    async open(start, context, begin) {
      try {
        // Only the host itself can connect from its loopback address. Its cluster is private.
        const isOwnHost = start.addr === LOOPBACK && comesFrom(context.address, LOOPBACK);
        const addr = isOwnHost ? LOOPBACK : checkNodeAddress(start.addr);
        return await opening.run(addr, async () => {
          const waiting = await register(addr, start, context);
          const session = begin();
          if (waiting !== undefined) void descriptions.offer(context.peer!.nodeId, waiting);
          return session;
        });
      } catch (error) {
        const { code } = TswarmError.from(error);
        const { nodeId } = context.peer!;
        if (code === "invalid") refusals.note(nodeId, context.address, "a session without a valid address");
        if (code === "unsupported") refusals.note(nodeId, context.address, "a session of a version that is too old");
        if (code === "conflict") refusals.note(nodeId, context.address, "a session from the address of another node");
        throw error;
      }
    },
  };
};
