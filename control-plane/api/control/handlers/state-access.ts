// How the handlers of the Control API read and write the state.
import type { Steps } from "#base/steps.ts";
import { callerAddress } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx, TableName, Tables, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { ReplicatedState, WriteOptions } from "#control-plane/store/replicated-state.ts";
import { type ControlDefinition, Event } from "#proto/gen/control.ts";
import type { Author } from "#proto/gen/user.ts";
import { ROOT } from "#proto/model/user.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import { limitsOf } from "./limits.ts";

export type ControlHandlers = Partial<Handlers<ControlDefinition>>;

type Operation<T> = (tx: Tx, ctx: WriteContext) => T;

/**
 * The events of a write name the user of its `call`. If the call repeats an earlier one, its first write returns the earlier
 * result instead of running again. So a handler's answer must follow from that result and from the state.
 */
export type StateAccess = {
  /** May lack the latest commits. */
  readonly state: ReplicatedState["state"];
  /** A linearizable read: it sees everything that was committed before this call. */
  read<T>(from: (state: ReadTx) => T): Promise<T>;
  write<T>(call: RpcContext, operation: Operation<T>, how?: WriteOptions): Promise<T>;
  /**
   * For operations that rely on objects which they only read, because the store detects no conflicts with those. Services
   * and containers refer to networks, which could be removed at the same time, and depend on settings of the cluster. A new
   * subnet must not overlap those of other networks. And while one manager is demoted, another one must remain. These
   * operations run without concurrent writes.
   */
  writeAlone<T>(call: RpcContext, operation: Operation<T>): Promise<T>;
  writeInSteps<T>(call: RpcContext, operation: Operation<Steps<T>>, how?: WriteOptions): Promise<T>;
  /** Stores an event that no change causes. */
  record(call: RpcContext, event: Partial<Event>): Promise<void>;
  /** The stored object after a write, which includes its new version. */
  current<T extends TableName>(table: T, object: Tables[T]): Tables[T];
};

const callsWithWrites = new WeakSet<RpcContext>();

/** Calls on a socket have no address, so they get that of their node. Undefined for the calls of the manager itself. */
export const authorOf = (state: ReadTx, { account, peer, address }: RpcContext): Author | undefined => {
  if (account === undefined && peer === undefined) return undefined;
  const ofNode = state.get("node", peer?.nodeId ?? "")?.status?.addr ?? "";
  return { account: account ?? ROOT, address: callerAddress(address ?? "") || ofNode };
};

const admitted =
  <T>(call: RpcContext, operation: Operation<T>): Operation<T> =>
  (tx, ctx) => {
    const result = operation(tx, ctx);
    limitsOf(call)?.admit(tx);
    return result;
  };

const admittedSteps = <T>(call: RpcContext, operation: Operation<Steps<T>>): Operation<Steps<T>> =>
  function* (tx, ctx) {
    const result = yield* operation(tx, ctx);
    limitsOf(call)?.admit(tx);
    return result;
  };

export const createStateAccess = (
  replicated: ReplicatedState,
  log: Pick<ReplicatedLog, "readBarrier">,
): StateAccess => {
  const { state } = replicated;
  const optionsOf = (call: RpcContext, how: WriteOptions = {}): WriteOptions => {
    const requestId = callsWithWrites.has(call) ? undefined : call.requestId;
    callsWithWrites.add(call);
    return { ...how, user: call.user ?? "", author: authorOf(state, call), requestId };
  };
  const write: StateAccess["write"] = async (call, operation, how) =>
    (await replicated.write(admitted(call, operation), optionsOf(call, how))).value;
  return {
    state,
    async read(from) {
      await log.readBarrier();
      return from(state);
    },
    write,
    writeAlone: (call, operation) => write(call, operation, { alone: true }),
    writeInSteps: async (call, operation, how) =>
      (await replicated.writeInSteps(admittedSteps(call, operation), optionsOf(call, how))).value,
    async record(call, event) {
      const events = [Event.fromPartial({ ...event, user: call.user, author: authorOf(state, call) })];
      await replicated.write(() => {}, { events });
    },
    current: (table, object) => state.get(table, object.id) ?? object,
  };
};
