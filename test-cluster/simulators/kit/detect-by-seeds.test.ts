import { expect } from "chai";
import { detectBySeeds } from "./detect-by-seeds.ts";
import { runGate } from "./gate.ts";
import { runMutated } from "./mutated-process.ts";

const file = "test-cluster/simulators/kit/testing/tiny-simulator.ts";
const from = "const isBroken = seed === 9;";
const search = { simulator: `#${file}`, seeds: [1, 2, 3], seconds: 1 };
const rejection = (promise) =>
  promise.then(
    () => "no error",
    (error) => error.message,
  );

describe("verdict on a mutant", () => {
  const detect = (to, changes = {}) => detectBySeeds([{ file, from, to }], { ...search, ...changes });

  it("is the first seed that violates a property", async () => {
    expect(await detect("const isBroken = seed >= 2;")).include({ seed: 2, property: "nothing is broken" });
  });

  it("is survival if the mutant changes nothing", async () => {
    expect(await detect(from)).equal(null);
  });

  it("is an error if the seed fails without the mutant too", async () => {
    expect(await rejection(detect(from, { seeds: [9] }))).contain("seed 9 fails without the mutant");
  });

  it("is an error if the process ends without a result", async () => {
    expect(await rejection(detect("const = ;"))).contain("exited with code 1");
    expect(await rejection(detect(from, { simulator: "./missing.ts" }))).contain("ERR_MODULE_NOT_FOUND");
    expect(await rejection(detect('process.kill(process.pid, "SIGKILL");'))).contain("ended by SIGKILL");
    expect(await rejection(detect("await new Promise(() => {});"))).contain("exited with code 13");
  });

  it("is an error if the process uses up its CPU time", async () => {
    expect(await rejection(runMutated([], ["-e", "for (;;);"], 1))).contain("no verdict after 1 s of CPU time");
  });

  it("is an error without seeds", async () => {
    expect(await rejection(detect(from, { seeds: [] }))).equal("no seeds to run");
  });
});

describe("mutation gate", () => {
  it("reports survivors and errors apart", async () => {
    const verdicts = { a: async () => "seed 1", b: async () => null, c: () => Promise.reject(new Error("crashed")) };
    const mutants = Object.keys(verdicts).map((name) => ({ name }));
    const result = await runGate(mutants, ({ name }) => verdicts[name](), { print: () => {} });
    expect(result).deep.equal({ survivors: ["b"], errors: ["c: crashed"] });
  });

  it("fails without mutants", async () => {
    expect(await rejection(runGate([], async () => null))).equal("no mutants to try");
  });
});
