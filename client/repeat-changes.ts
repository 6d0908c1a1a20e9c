// Repeats changes across a change of the leader. All attempts have the same request id, so the managers apply the change
// once, and answer each attempt with its result (control-plane/store/receipts.ts).
import { randomUUID } from "node:crypto";
import { TswarmError } from "#base/errors.ts";
import { type Control, type RetryPolicy, realTime } from "#client/connection.ts";
import { retried } from "#client/retry.ts";
import type { RpcOptions } from "#proto/rpc/client.ts";

/** The changes that only write to the cluster's state. Others also act on a node, such as a signal to a container. */
const REPEATABLE = [
  ...["createService", "updateService", "removeService", "deployStack", "rollBackStack", "removeStack"],
  ...["createNetwork", "updateNetwork", "removeNetwork", "pruneNetworks", "rekeyNetworks"],
  ...["runContainer", "startContainer", "stopContainer", "restartContainer", "updateContainer", "removeContainer"],
  ...["connectNetwork", "disconnectNetwork", "runInService", "debug", "addFault", "removeFault", "renewCertificates"],
  ...["createFile", "updateFile", "removeFile", "rotateFile", "updateNode", "removeNode", "moveVolume"],
  ...["acceptVolumeLoss", "addReceiver", "removeReceiver", "silenceAlerts", "addVpnClient"],
  ...[
    "startBackups",
    "cancelBackups",
    "restoreVolume",
    "createUser",
    "updateUser",
    "removeUser",
    "promoteService",
    "restoreRelease",
  ],
  ...["updateCluster", "rebalanceCluster", "getJoinTokens", "getUnlockKey", "getCa"],
] as const satisfies readonly (keyof Control)[];

/** These do whatever is left, in several writes. They get no request id, because an earlier result may be that of another write. */
const IDEMPOTENT = ["removeStackData"] as const satisfies readonly (keyof Control)[];

type Change = (request: unknown, options?: RpcOptions) => Promise<unknown>;

/** Whether an attempt has left it open what became of the change. */
const isInconclusive = (error: unknown): boolean =>
  error instanceof TswarmError &&
  (error.retryable || (error.code === "unknown_outcome" && error.info?.code !== "result_lost"));

/**
 * Returns a client whose changes survive an election. A change fails with `unknown_outcome` only if no leader answers for
 * 30 s, or if the managers no longer keep its result.
 * @param isConnected false when further calls can't succeed
 */
export const repeatChanges = (
  control: Control,
  isConnected: () => boolean = () => true,
  time: RetryPolicy = realTime,
): Control => {
  const repeating =
    (change: Change, hasId: boolean): Change =>
    async (request, options = {}) => {
      const began = time.monotonic();
      const id = hasId && { requestId: randomUUID() };
      const attempt = (): Promise<unknown> => change(request, { ...options, ...id });
      return attempt().catch((first: TswarmError) => {
        if (first.code !== "unknown_outcome" || !isInconclusive(first) || !isConnected()) throw first;
        const repeat = async (): Promise<unknown> => {
          const { windowMs } = await control.getRepeatWindow({}, options).catch((error) => {
            throw isInconclusive(error) ? error : first;
          });
          if (windowMs <= time.monotonic() - began) throw first;
          return attempt();
        };
        const isTransient = (error: TswarmError): boolean => error !== first && isInconclusive(error) && isConnected();
        return retried({ ...time, isTransient }, repeat).catch((error) => {
          throw isInconclusive(error) ? first : error;
        });
      });
    };
  const wrapped = (names: readonly (keyof Control)[], hasId: boolean): Partial<Control> =>
    Object.fromEntries(names.map((name) => [name, repeating(control[name] as Change, hasId)]));
  return { ...control, ...wrapped(REPEATABLE, true), ...wrapped(IDEMPOTENT, false) };
};
