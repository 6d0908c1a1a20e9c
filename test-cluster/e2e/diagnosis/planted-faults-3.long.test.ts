import { describeRows, inThird } from "#test-cluster/faults/planted/trial.ts";

describe("tsctl net why, for the other planted faults (3 of 3)", () => describeRows("tswplant3", 249, inThird(3)));
