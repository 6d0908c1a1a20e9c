// Stores the result of each stack's latest release, also if nobody waits for its deployment, and keeps histories within their limits.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { trimHistory } from "#control-plane/operations/releases/history.ts";
import { isOpen, resultOf } from "#control-plane/operations/releases/result.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { stackOf } from "#proto/model/object-names.ts";

/** Changes within this time share one look at their stack. */
const GATHER_MS = 200;

/** A look reads the tasks of a stack. Waiting this many times as long keeps its share of the leader's time small. */
const REST_FACTOR = 20;

const RETRY_MS = 2_000;

type Options = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly clock: Clock;
  readonly logger: Logger;
};

export const followReleases = ({ replicated: { state, write }, clock, logger }: Options): LeaderComponent => {
  /** The stacks whose latest release has no final result, with the time (ms) that the last look has taken. */
  const open = new Map<string, number>();
  const timers = new Map<string, { readonly at: number; readonly cancel: () => void }>();
  let unwatch: (() => void) | undefined;

  const look = (stack: string): Promise<unknown> =>
    write(
      (tx, { now }) => {
        const began = clock.monotonic();
        const [latest] = tx.releasesOf(stack);
        open.delete(stack);
        if (latest !== undefined && isOpen(latest)) {
          const { status, againInMs } = resultOf(tx, latest, now);
          if (status !== latest.status) tx.put("release", { ...latest, status });
          if (againInMs) lookAfter(stack, againInMs);
          open.set(stack, clock.monotonic() - began);
        }
        // Deployments run alone, so none can begin to use a revision that this deletes.
        if (latest !== undefined) trimHistory(tx, stack);
      },
      { isDivisible: true },
    );

  const lookAfter = (stack: string, ms = GATHER_MS + REST_FACTOR * (open.get(stack) ?? 0)): void => {
    const at = clock.monotonic() + ms;
    if (unwatch === undefined || (timers.get(stack)?.at ?? Infinity) <= at) return;
    timers.get(stack)?.cancel();
    const cancel = clock.after(ms, () => {
      timers.delete(stack);
      look(stack).catch((error) => {
        logger.warn("failed to update the history of a stack, retrying", { stack, error });
        lookAfter(stack, RETRY_MS);
      });
    });
    timers.set(stack, { at, cancel });
  };

  const lookAtAll = (): void => {
    for (const { stack } of state.all("release")) lookAfter(stack);
  };

  const notice = ({ table, action, object, previous }: StateEvent): void => {
    if (table === "release" || (table === "task" && open.has(object.stack))) lookAfter(object.stack);
    else if (table === "node") for (const stack of open.keys()) lookAfter(stack);
    else if (table === "cluster" && object.spec?.releaseHistory !== previous?.spec?.releaseHistory) lookAtAll();
    else if (table === "service" || table === "network") {
      const stack = stackOf(object);
      if (open.has(stack) || (stack !== "" && (action === "remove" || object.pendingDelete))) lookAfter(stack);
    }
  };

  return {
    start() {
      unwatch = state.watch(({ restored, events }: StateBatch) => (restored ? lookAtAll() : events.forEach(notice)));
      lookAtAll();
    },
    stop() {
      unwatch?.();
      unwatch = undefined;
      for (const { cancel } of timers.values()) cancel();
      timers.clear();
      open.clear();
    },
  };
};
