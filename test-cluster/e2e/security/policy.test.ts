import { describeOracle } from "#test-cluster/harness/policy/suite.ts";

describeOracle("overlay", 226, [1, 2]);
