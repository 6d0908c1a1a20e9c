import { describeRows } from "#test-cluster/faults/planted/trial.ts";

describe("tsctl net why, for some planted faults", () => describeRows("tswplant", 207, (row) => row.isQuick === true));
