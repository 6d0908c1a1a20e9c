import type { Target } from "#test-cluster/faults/fuzz/target.ts";
import { fileTargets } from "#test-cluster/faults/fuzz/targets-files.ts";
import { netTargets } from "#test-cluster/faults/fuzz/targets-net.ts";
import { raftTargets } from "#test-cluster/faults/fuzz/targets-raft.ts";
import { rpcTargets } from "#test-cluster/faults/fuzz/targets-rpc.ts";
import { stateTargets } from "#test-cluster/faults/fuzz/targets-state.ts";

export const targets: readonly Target[] = [
  ...raftTargets,
  ...stateTargets,
  ...fileTargets,
  ...netTargets,
  ...rpcTargets,
];
