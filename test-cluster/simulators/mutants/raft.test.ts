import { expect } from "chai";
import { runGate } from "#test-cluster/simulators/kit/gate.ts";
import { STEP_LIMIT } from "#test-cluster/simulators/kit/virtual-time.ts";
import { detectByScript, detectBySimulator, detectRaftMutant } from "#test-cluster/simulators/raft/mutants/detect.ts";
import { mutants } from "#test-cluster/simulators/raft/mutants/mutants.ts";

const from = "this.#unsynced.push(ready);";
const replacedBy = (name, to) => ({ name, edits: [{ file: "control-plane/store/log/raft/loop.ts", from, to }] });
const quiet = { print: () => {} };

describe("mutation gate of raft", function () {
  this.timeout(0);

  it("reports a mutant that changes nothing as a survivor", async () => {
    const result = await runGate([replacedBy("nothing", from)], (mutant) => detectBySimulator(mutant, 3), quiet);
    expect(result).deep.equal({ survivors: ["nothing"], errors: [] });
  });

  it("reports a mutant that its script does not detect as a survivor", async () => {
    const mutant = { ...replacedBy("nothing", from), script: "single-grows" };
    expect(await runGate([mutant], detectRaftMutant, quiet)).deep.equal({ survivors: ["nothing"], errors: [] });
  });

  it("reports a missing script as an error", async () => {
    const { errors } = await runGate([{ ...replacedBy("nothing", from), script: "missing" }], detectByScript, quiet);
    expect(errors).deep.equal(["nothing: no such script: missing"]);
  });

  it("detects an endless loop by the step limit", async () => {
    const mutant = replacedBy("loop", `${from} const spin = () => setImmediate(spin); spin();`);
    expect(await detectBySimulator(mutant, 1)).contain(STEP_LIMIT);
  });

  it(`detects each of ${mutants.length} mutants`, async () => {
    expect(await runGate(mutants, detectRaftMutant)).deep.equal({ survivors: [], errors: [] });
  });
});
