// Deliberately broken variants of the raft code. The simulator must detect each of them.
import { coreMutants } from "#test-cluster/simulators/raft/mutants/core-mutants.ts";
import { hostMutants } from "#test-cluster/simulators/raft/mutants/host-mutants.ts";

export const mutants = [...coreMutants, ...hostMutants];
