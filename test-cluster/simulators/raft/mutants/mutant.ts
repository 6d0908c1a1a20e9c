import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";

export type Mutant = {
  readonly name: string;
  readonly edits: readonly Edit[];
  /** Overrides parts of the fault mix, so that the faults that this mutant depends on are frequent. */
  readonly faults?: Partial<FaultMix>;
  /** The script in control-plane/store/log/raft-algorithm/testdata that detects the mutant, if simulated runs rarely do. */
  readonly script?: string;
};
