// Knows how long injected faults have left, and removes them from the state at their end. The nodes don't depend on that:
// their kernels end a fault.
//
// Each manager notes the end by its monotonic clock when it first sees a fault, also as a follower. A wall clock that is
// behind, or is set back, therefore adds no time.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { RemainingMs } from "#control-plane/nodes/view/fault-items.ts";
import { dropFaults } from "#control-plane/operations/networks/faults.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { faultsOf } from "#proto/model/fault.ts";

const RETRY_MS = 1_000;

/** `start` and `stop` must be called when this manager gains and loses the leadership. */
export type FaultExpiry = { readonly remainingMs: RemainingMs; start(): void; stop(): void };

type Options = { readonly replicated: ReplicatedState; readonly clock: Clock; readonly logger: Logger };

export const createFaultExpiry = ({ replicated, clock, logger }: Options): FaultExpiry => {
  const { state } = replicated;
  const ends = new Map<string, number>();
  let isLeading = false;
  let cancel = (): void => {};

  const remainingMs: RemainingMs = ({ id }) => Math.max(0, Math.ceil((ends.get(id) ?? 0) - clock.monotonic()));

  const expire = async (): Promise<void> => {
    try {
      await replicated.write((tx) => dropFaults(tx, (fault) => ends.has(fault.id) && remainingMs(fault) === 0));
      follow(1);
    } catch (error) {
      logger.warn("failed to remove expired faults, retrying", { error });
      follow(RETRY_MS);
    }
  };

  const follow = (leastMs = 0): void => {
    const faults = faultsOf(state.cluster());
    for (const id of ends.keys()) if (!faults.some((fault) => fault.id === id)) ends.delete(id);
    for (const { id, spec, createdAt } of faults)
      if (!ends.has(id)) ends.set(id, clock.monotonic() + spec!.durationMs - Math.max(0, clock.now() - createdAt));
    cancel();
    if (isLeading && faults.length > 0)
      cancel = clock.after(Math.max(leastMs, Math.min(...faults.map(remainingMs))), () => void expire());
  };

  state.watch(({ events, restored }) => {
    if (restored || events.some(({ table }) => table === "cluster")) follow();
  });
  follow();
  return {
    remainingMs,
    start() {
      isLeading = true;
      follow();
    },
    stop() {
      isLeading = false;
      cancel();
    },
  };
};
