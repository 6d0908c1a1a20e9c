// Simulated probes of other hosts. Kernels answer them, so only links and power matter.
import type { Clock } from "#base/clock.ts";
import type { HostProbes } from "#node-agent/cluster/session/witness.ts";

const PERIOD_MS = 200;
const MISSES = 3;

export const simulatedProbes = (clock: Clock, answers: (addr: string) => boolean): HostProbes => {
  /** The missed probes of each watched host. Negative infinity until it has answered. */
  let misses = new Map<string, number>();
  let listener = (_silent: readonly string[]): void => {};
  const probe = (): void => {
    for (const [addr, count] of misses) misses.set(addr, answers(addr) ? 0 : count + 1);
    listener([...misses.keys()].filter((addr) => misses.get(addr)! >= MISSES));
    clock.after(PERIOD_MS, probe);
  };
  probe();
  return {
    watchAlso(addrs) {
      misses = new Map(addrs.map((addr) => [addr, misses.get(addr) ?? Number.NEGATIVE_INFINITY]));
    },
    onChange(callback) {
      listener = callback;
    },
  };
};
