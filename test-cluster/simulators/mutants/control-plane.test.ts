import { expect } from "chai";
import { detectControlMutant } from "#test-cluster/simulators/control-plane/detect.ts";
import { MUTANTS } from "#test-cluster/simulators/control-plane/mutants.ts";
import { runGate } from "#test-cluster/simulators/kit/gate.ts";
import { STEP_LIMIT } from "#test-cluster/simulators/kit/virtual-time.ts";

const from = "heartbeats.expect(expected, formerLeader);";
const replacedBy = (name, to) => ({ name, file: "control-plane/nodes/dispatcher/connections.ts", from, to });

describe("mutation gate of the control plane", function () {
  this.timeout(0);

  it("reports a mutant that changes nothing as a survivor", async () => {
    const detect = (mutant) => detectControlMutant(mutant, 2);
    const result = await runGate([replacedBy("nothing", from)], detect, { print: () => {} });
    expect(result).deep.equal({ survivors: ["nothing"], errors: [] });
  });

  it("detects an endless loop by the step limit", async () => {
    const mutant = replacedBy("loop", `${from} const spin = () => setImmediate(spin); spin();`);
    expect(await detectControlMutant(mutant, 1)).contain(STEP_LIMIT);
  });

  it(`detects each of ${MUTANTS.length} mutants`, async () => {
    expect(await runGate(MUTANTS, detectControlMutant)).deep.equal({ survivors: [], errors: [] });
  });
});
