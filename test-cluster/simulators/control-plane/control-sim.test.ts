import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { type Run, simulate } from "#test-cluster/simulators/control-plane/simulate.ts";

const MAIN = join(import.meta.dirname, "main.ts");
const SECONDS = 40;
/** `make verify` runs more seeds. */
const SEEDS = 6;

describe("simulated control plane", function () {
  this.timeout(600_000);
  const runs: Run[] = [];
  let otherProcess = "";

  before(async () => {
    const runSeeds = async () => {
      for (let seed = 1; seed <= SEEDS; seed++) runs.push(await simulate({ seed, seconds: SECONDS }));
    };
    const repeatSeed = promisify(execFile)(process.execPath, [MAIN, "--seed", "3", "--seconds", String(SECONDS)]).then(
      ({ stdout }) => stdout,
      (error) => error.message,
    );
    [otherProcess] = await Promise.all([repeatSeed, runSeeds()]);
  });

  it(`violates no property and reaches the desired state in ${SEEDS} seeds`, () => {
    for (const { seed, violation } of runs) {
      const command = `node test-cluster/simulators/control-plane/main.ts --seed ${seed} --seconds ${SECONDS}`;
      if (violation !== null) expect.fail(`${violation.property}: ${violation.detail}\nto repeat: ${command}`);
    }
    // Make sure that the runs were busy enough to prove something.
    const total = (key) => runs.reduce((sum, run) => sum + run[key], 0);
    expect(total("commits")).greaterThan(100 * SEEDS);
    expect(total("acknowledged")).greaterThan(15 * SEEDS);
    expect(total("refused")).greaterThan(10 * SEEDS);
    expect(total("starts")).greaterThan(12 * SEEDS);
    expect(total("viewsCompared")).greaterThan(50 * SEEDS);
    expect(total("roleChanges")).greaterThan(SEEDS);
  });

  it("produces an identical trace for the same seed and different traces for different seeds", () => {
    expect(otherProcess).to.contain(`trace ${runs[2].hash}\n`);
    expect(new Set(runs.map(({ hash }) => hash)).size).to.equal(SEEDS);
  });
});
