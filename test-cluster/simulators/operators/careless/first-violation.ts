// The careless operator as a simulator of the mutation gate (simulators/kit/mutant-worker.ts).

import type { Run } from "#test-cluster/simulators/control-plane/simulate.ts";
import { operate } from "#test-cluster/simulators/operators/careless/operate.ts";
import { RULES } from "#test-cluster/simulators/operators/careless/rules.ts";

export const simulate = async ({ seed }: { readonly seed: number }): Promise<Pick<Run, "violation">> => {
  const [first] = (await operate(seed)).violations;
  return { violation: first === undefined ? null : { property: RULES[first[0]], detail: first[1] } };
};
