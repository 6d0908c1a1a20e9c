// Compares programs on a machine that may have other load: they take turns, so that the load affects all of them.
import { spread } from "./figures.ts";

export type Cost = { readonly ms: number; readonly cpuMs: number };

export type Contender = {
  readonly name: string;
  /** Not measured. */
  readonly prepare?: () => void;
  readonly run: () => void;
  /** The CPU time that its processes have used so far. */
  readonly cpuSeconds: () => number;
};

const costOf = ({ prepare, run, cpuSeconds }: Contender): Cost => {
  prepare?.();
  const [began, cpuBefore] = [performance.now(), cpuSeconds()];
  run();
  return { ms: performance.now() - began, cpuMs: (cpuSeconds() - cpuBefore) * 1000 };
};

/**
 * Prints the medians of both, and the median of the ratios of each round. An additional first round warms up.
 * @param units how many operations each run has
 */
export const compare = (what: string, ours: Contender, other: Contender, rounds: number, units = 1): void => {
  const costs = Array.from({ length: rounds + 1 }, () => [costOf(ours), costOf(other)] as const).slice(1);
  console.log(what);
  for (const [i, { name }] of [ours, other].entries()) {
    const median = (key: keyof Cost): string =>
      (spread(costs.map((round) => round[i]![key])).median / units).toFixed(0).padStart(6);
    console.log(`  ${name.padEnd(22)} ${median("ms")} ms   ${median("cpuMs")} ms of CPU time`);
  }
  const ratio = (key: keyof Cost): string => {
    const { min, median, max } = spread(costs.map(([first, second]) => first[key] / second[key]));
    return `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
  };
  console.log(`  ${"ratio".padEnd(22)} ${ratio("ms")}, of CPU time ${ratio("cpuMs")}`);
};
