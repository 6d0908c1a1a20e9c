// The simulated operators as a simulator of the mutation gate (sim-kit/mutant-worker.ts).
import { operate } from "#test-cluster/control-sim/operators/operate.ts";
import { RULES } from "#test-cluster/control-sim/operators/rules.ts";
import type { Run } from "#test-cluster/control-sim/simulate.ts";

export const simulate = async ({ seed }: { readonly seed: number }): Promise<Pick<Run, "violation">> => {
  const [first] = (await operate(seed)).violations;
  return { violation: first === undefined ? null : { property: RULES[first[0]], detail: first[1] } };
};
