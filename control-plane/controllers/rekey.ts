// Changes the keys of encrypted overlays: periodically, when a node reports that its key was used for too many packets,
// and when an administrator asks for it. The steps are those of operations/networks/encryption.ts. This leader component decides
// when each of them is taken. All it needs to know is in the state, so a new leader continues where the last one ended.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { nextRekeyStep, type RekeyStep, takeRekeyStep } from "#control-plane/operations/networks/encryption.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { isGone, isSilent } from "#proto/model/node.ts";

/** How long a node may take to apply a step until it is asked again. It is not ignored unless it is gone. */
const APPLY_MS = 10_000;
/** Delay before another attempt after a node has not applied a step, or a write has failed. */
const RETRY_MS = 1_000;
/** The former keys are accepted for this long after all nodes have stopped using them. No packet takes longer. */
const GRACE_MS = 5_000;

export type Rekey = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly dispatcher: Pick<Dispatcher, "caughtUp">;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** Nodes change often, and `nextRekeyStep` looks at all of them. So other changes of a node are ignored. */
const isRelevant = (event: StateEvent): boolean => {
  if (event.table !== "node") return event.table === "cluster" || event.table === "network";
  const { action, object, previous } = event;
  return (
    action === "remove" ||
    isGone(object) !== isGone(previous) ||
    !sameData(object.description?.encryptionKeys, previous?.description?.encryptionKeys)
  );
};

export const followRekey = ({ replicated, dispatcher, clock, logger }: Rekey): LeaderComponent => {
  const { state } = replicated;
  /** Grows when the component is stopped, so that a step in progress is not taken. */
  let generation = 0;
  let isBusy = false;
  let cancelTimer = (): void => {};
  let unwatch = (): void => {};

  const after = (ms: number, run: () => void): void => {
    cancelTimer();
    cancelTimer = clock.after(ms, run);
  };

  /** Whether all nodes that are not gone have applied everything that is in the state now. */
  const isApplied = async (): Promise<boolean> => {
    const nodes = [...state.all("node")].filter((node) => !isGone(node) && node.joinKey === "");
    if (nodes.some(isSilent)) return false;
    return (await Promise.all(nodes.map(({ id }) => dispatcher.caughtUp(id, APPLY_MS)))).every(Boolean);
  };

  const take = async (step: RekeyStep, started: number): Promise<boolean> => {
    if (step !== "begin" && !(await isApplied())) return false;
    if (step === "retire") await new Promise<void>((resolve) => clock.after(GRACE_MS, resolve));
    if (started !== generation) return false;
    await replicated.write((tx, ctx) => takeRekeyStep(tx, ctx, step));
    logger.info("changing the keys of encrypted overlays", { step, ...state.cluster()?.encryption });
    return true;
  };

  const proceed = async (): Promise<void> => {
    if (isBusy) return;
    const next = nextRekeyStep(state);
    cancelTimer();
    if (next === undefined) return;
    const waitMs = next.at - clock.now();
    if (waitMs > 0) return after(waitMs, () => void proceed());
    const started = generation;
    isBusy = true;
    let isTaken = false;
    try {
      isTaken = await take(next.step, started);
    } catch (error) {
      logger.warn("failed to change the keys of encrypted overlays, retrying", { error });
    }
    if (started !== generation) return;
    isBusy = false;
    after(isTaken ? 0 : RETRY_MS, () => void proceed());
  };

  const onBatch = ({ events, restored }: StateBatch): void => {
    if (restored || events.some(isRelevant)) void proceed();
  };

  return {
    start() {
      unwatch = state.watch(onBatch);
      void proceed();
    },
    stop() {
      generation++;
      isBusy = false;
      unwatch();
      cancelTimer();
    },
  };
};
