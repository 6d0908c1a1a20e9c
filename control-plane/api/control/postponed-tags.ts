// A manager that has reached no leader records the names of its builds later. A deployment through another one must not overtake that.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

type Parts = {
  readonly state: ReadTx;
  readonly broker: Pick<Broker, "ask">;
  readonly log: Pick<ReplicatedLog, "status">;
  readonly clock: Clock;
};

/** Enough for an agent to find a new leader, and less than the Engine API waits for FindImage. */
const ANSWER_MS = 2_000;

const REQUEST = { $case: "image", value: { request: { $case: "recordTags", value: true } } } as const;

const confirms = async ({ broker, log, clock }: Parts, { id }: Node): Promise<boolean> => {
  const over = new AbortController();
  const cancel = clock.after(ANSWER_MS, () => over.abort());
  // Only an agent whose manager answers is about to connect. A dead host must not delay each deployment.
  const onLost = (): void => {
    if (!log.status().members.some(({ nodeId, reachable }) => nodeId === id && reachable)) over.abort();
  };
  // The broker does not notice the signal while an agent that hangs fails to open the stream.
  const aborted = new Promise<[]>((resolve) => over.signal.addEventListener("abort", () => resolve([])));
  try {
    const frames = await Promise.race([Array.fromAsync(broker.ask(id, () => REQUEST, onLost, over.signal)), aborted]);
    return frames.length > 0;
  } catch (thrown) {
    if (TswarmError.from(thrown).code === "not_leader") throw thrown;
    return false;
  } finally {
    cancel();
  }
};

/** Lets the managers record what they have postponed. Returns the names of those that have not confirmed it. */
export const collectPostponedTags = async (parts: Parts, { peer, account }: RpcContext): Promise<string[]> => {
  const managers = parts.state.managers();
  // A call without an account has come through the only manager's agent.
  if (peer?.role === "worker" || (managers.length < 2 && account === undefined)) return [];
  // The manager through which the call has come has done so already. A call with a token may have come through none.
  const others = managers.filter((node) => node.id !== peer?.nodeId && !node.status?.left);
  const confirmed = await Promise.all(others.map((node) => confirms(parts, node)));
  return others.filter((_, i) => !confirmed[i]).map(nodeName);
};
