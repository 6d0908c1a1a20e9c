// Fuzzes every decoder of external data. A broken input must lead to a clear error or a result, and quickly.
// FUZZ_SECONDS (default 60) scales the number of inputs: it is roughly the CPU time that they take, and no clock
// ends a run. FUZZ_SEED (default 1) selects the inputs, and FUZZ_TARGET one decoder.
import { expect } from "chai";
import { targets } from "#test-cluster/faults/fuzz/targets.ts";
import { runWatched } from "#test-cluster/faults/fuzz/watch-worker.ts";
import { positiveNumber } from "#test-cluster/simulators/kit/arguments.ts";

const seconds = positiveNumber("FUZZ_SECONDS", process.env.FUZZ_SECONDS ?? "60");
const seed = Number(process.env.FUZZ_SEED ?? 1);
const only = process.env.FUZZ_TARGET;
const module = "#test-cluster/faults/fuzz/targets.ts";

describe("fuzzed decoders", function () {
  this.timeout(0);
  const chosen = targets.filter(({ name }) => only === undefined || name === only);

  it("are selected", () => {
    expect(chosen, `targets for FUZZ_TARGET=${only ?? ""}`).not.to.be.empty;
    expect(new Set(targets.map(({ name }) => name)).size, "distinct names").to.equal(targets.length);
    expect(Number.isInteger(seed), "FUZZ_SEED is an integer").to.equal(true);
  });

  for (const target of chosen)
    it(target.name, async () => {
      const mutations = Math.max(Math.ceil((target.inputs * seconds) / 60), 10);
      const { inputs, refused, finding } = await runWatched({ module, target: target.name, seed, mutations });
      const command = `FUZZ_SEED=${seed} FUZZ_SECONDS=${seconds} FUZZ_TARGET='${target.name}' npx mocha test-cluster/faults/fuzz/decoders.test.ts`;
      if (finding)
        throw new Error(`${finding.what}\nafter ${inputs} inputs, with ${finding.input}\nto repeat: ${command}`);
      expect(inputs, "inputs").to.be.greaterThan(mutations);
      if (process.env.FUZZ_VERBOSE) console.log(`      ${inputs} inputs, ${refused} refused`);
    });
});
