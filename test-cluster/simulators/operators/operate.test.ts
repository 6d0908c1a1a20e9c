import { expect } from "chai";
import { staleEdits } from "#test-cluster/simulators/kit/mutation.ts";
import { MUTANTS } from "#test-cluster/simulators/operators/mutants.ts";
import { type Operated, operate } from "#test-cluster/simulators/operators/operate.ts";

const SEEDS = 12;

describe("simulated operators", function () {
  this.timeout(600_000);
  const runs: Operated[] = [];
  before(async () => {
    for (let seed = 1; seed <= SEEDS; seed++) runs.push(await operate(seed));
  });

  it(`find no violation of a guarantee in ${SEEDS} seeds`, () => {
    for (const [i, { violations, story }] of runs.entries())
      expect([...violations], `seed ${i + 1}:\n${story.join("\n")}\n`).to.deep.equal([]);
  });

  it("meet faults and failing commands, and follow remedies", () => {
    const stories = runs.flatMap(({ story }) => story).join("\n");
    for (const text of ["FAULT", "exit code 1 of stack deploy", "the remedy for", "exit code 0 of volume move"])
      expect(stories).to.contain(text);
  });

  it("build, use tokens and other managers, run commands in services, and roll stacks back", () => {
    const stories = runs.flatMap(({ story }) => story).join("\n");
    for (const text of ["--build", "token of ci", "on m3", "=0 ", "0 of service run", "0 of stack rollback"])
      expect(stories).to.contain(text);
  });

  it("back up and restore volumes, and rebalance", async () => {
    const stories = [...runs, await operate(27)].flatMap(({ story }) => story).join("\n");
    for (const command of ["backup now", "volume restore", "cluster rebalance"])
      expect(stories).to.contain(`exit code 0 of ${command}`);
  });

  it("do not call a node empty whose agent hangs before it has reported a volume", async () =>
    expect([...(await operate(191)).violations]).to.deep.equal([]));

  it("keep the newer copy of a volume if its removed node joins again at once", async () =>
    expect([...(await operate(221, { skipped: new Set([1, 6, 7, 8, 9, 10]) })).violations]).to.deep.equal([]));

  it("do the same for the same seed, and something else for another one", async () => {
    expect((await operate(1)).story).to.deep.equal(runs[0].story);
    expect(new Set(runs.map(({ story }) => story.join())).size).to.equal(SEEDS);
  });

  it("have a mutant for each guarantee, which fits the code", () => {
    expect(staleEdits(MUTANTS)).to.deep.equal([]);
    const guarantees = new Set(MUTANTS.map(({ name }) => name.split(":")[0]));
    expect([...guarantees]).to.deep.equal(["G1", "G2", "G3", "G4", "G5", "G6", "G7", "G8"]);
  });
});
