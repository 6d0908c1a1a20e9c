// Lets a move, backup or restore sleep until it may stop its tasks (hold.ts).

import { TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import type { StateEvent } from "#control-plane/state/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { type Delay, withWait } from "./hold.ts";
import type { JobContext } from "./job.ts";

/** A backup or restore fails when it has waited this long for its turn. */
export const LONGEST_DELAY_MS = 30 * 60_000;

/** Changes within this time share one look at the service. */
const GATHER_MS = 100;

type Context = Pick<JobContext, "replicated" | "clock" | "signal">;

type Turn = {
  /** Reads the present state. */
  delay(): Delay | undefined;
  /** Called when the delay says something new, and with undefined when it is over. */
  record(delay: Delay | undefined): Promise<void>;
  /** Changes of these nodes may end the delay too. */
  readonly nodeIds?: readonly string[];
  /** What is left of `LONGEST_DELAY_MS`. Without it, the wait has no limit. */
  readonly limitMs?: number;
  /** It resolves before the leader's next pass, which would give the turn to an update. The caller must clear the record. */
  readonly isUrgent?: boolean;
};

const mayEnd = (
  { replicated: { state } }: Context,
  { nodeIds = [] }: Turn,
  { serviceIds }: Delay,
  { table, object }: StateEvent,
): boolean => {
  if (table === "task") return serviceIds.includes(object.serviceId);
  if (table === "service") return serviceIds.includes(object.id);
  if (table !== "node") return false;
  // A replica on a silent node serves again without a change of its task.
  return (
    nodeIds.includes(object.id) || state.tasksOfNode(object.id).some(({ serviceId }) => serviceIds.includes(serviceId))
  );
};

const saysTheSame = (before: Delay | undefined, next: Delay): boolean =>
  before !== undefined && sameData(withWait({ budgetWait: before.wait }, next).budgetWait, before.wait);

/** Resolves when the delay is over. Throws `conflict` if the time is up, and the reason of an aborted signal. */
export const awaitTurn = async (context: Context, turn: Turn): Promise<void> => {
  const { replicated, clock, signal } = context;
  const sleep = sleepWith(clock);
  const endsAt = clock.monotonic() + (turn.limitMs ?? Infinity);
  let recorded: Delay | undefined;
  for (;;) {
    signal.throwIfAborted();
    const delay = turn.delay();
    if (delay === undefined) break;
    if (clock.monotonic() >= endsAt)
      throw new TswarmError(
        "conflict",
        `after ${LONGEST_DELAY_MS / 60_000} minutes, it still ${budgetWaitText(delay.wait)}`,
      );
    const changed = new AbortController();
    const unwatch = replicated.state.watch(({ events }) => {
      if (events.some((event) => mayEnd(context, turn, delay, event))) changed.abort();
    });
    try {
      if (!saysTheSame(recorded, delay)) {
        await turn.record(delay);
        recorded = delay;
      }
      // Timers can't be infinite.
      const ms = Math.min(delay.retryAt - clock.now(), endsAt - clock.monotonic(), LONGEST_DELAY_MS);
      await sleep(Math.max(ms, 0), AbortSignal.any([signal, changed.signal]));
    } finally {
      unwatch();
    }
    if (!turn.isUrgent) await sleep(GATHER_MS, signal);
  }
  if (!turn.isUrgent) await turn.record(undefined);
};
