// How the handlers of the Control API read and write the state.
import type { Steps } from "#base/steps.ts";
import type { ReplicatedLog } from "#control-plane/log/log.ts";
import type { ReplicatedState, WriteOptions } from "#control-plane/replicated/replicated-state.ts";
import type { ReadTx, TableName, Tables, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ControlDefinition } from "#proto/gen/control.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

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
  /** The stored object after a write, which includes its new version. */
  current<T extends TableName>(table: T, object: Tables[T]): Tables[T];
};

const callsWithWrites = new WeakSet<RpcContext>();

const optionsOf = (call: RpcContext, how: WriteOptions = {}): WriteOptions => {
  const requestId = callsWithWrites.has(call) ? undefined : call.requestId;
  callsWithWrites.add(call);
  return { ...how, user: call.user ?? "", requestId };
};

export const createStateAccess = (
  replicated: ReplicatedState,
  log: Pick<ReplicatedLog, "readBarrier">,
): StateAccess => ({
  state: replicated.state,
  async read(from) {
    await log.readBarrier();
    return from(replicated.state);
  },
  write: async (call, operation, how) => (await replicated.write(operation, optionsOf(call, how))).value,
  writeAlone: async (call, operation) => (await replicated.write(operation, optionsOf(call, { alone: true }))).value,
  writeInSteps: async (call, operation, how) => (await replicated.writeInSteps(operation, optionsOf(call, how))).value,
  current: (table, object) => replicated.state.get(table, object.id) ?? object,
});
