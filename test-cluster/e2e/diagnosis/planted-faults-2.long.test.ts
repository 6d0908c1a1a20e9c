import { describeRows, inThird } from "#test-cluster/faults/planted/trial.ts";

describe("tsctl net why, for the other planted faults (2 of 3)", () => describeRows("tswplant2", 242, inThird(2)));
