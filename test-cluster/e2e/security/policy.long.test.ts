import { describeOracle } from "#test-cluster/harness/policy/suite.ts";

describeOracle("overlay", 227, [3, 4, 5, 6, 7, 8]);
describeOracle("bridge", 227, [9, 10, 11]);
describeOracle("macvlan", 227, [12, 13, 14]);
