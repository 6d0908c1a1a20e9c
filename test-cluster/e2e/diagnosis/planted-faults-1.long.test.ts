import { describeRows, inThird } from "#test-cluster/faults/planted/trial.ts";

describe("tsctl net why, for the other planted faults (1 of 3)", () => describeRows("tswplant1", 208, inThird(1)));
