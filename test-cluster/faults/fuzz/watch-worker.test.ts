import { expect } from "chai";
import { runWatched } from "./watch-worker.ts";

const module = "#test-cluster/faults/fuzz/testing/broken-targets.ts";
const fuzz = (target, hangMs) => runWatched({ module, target, seed: 1, mutations: 200 }, hangMs);

describe("fuzzer", () => {
  it("runs the samples and exactly the requested number of inputs", async () => {
    expect(await fuzz("is correct")).deep.equal({ inputs: 201, refused: 0, finding: null });
  });

  it("finds the same defect with the same seed", async () => {
    const [first, again] = [await fuzz("reads past the end"), await fuzz("reads past the end")];
    expect(first.finding.what).contain("unclear error");
    expect([again.inputs, again.finding.input]).deep.equal([first.inputs, first.finding.input]);
  });

  for (const [target, what] of [
    ["has no samples", "no samples"],
    ["refuses everything", "refused every input"],
  ])
    it(`fails if a target ${target}`, async () => {
      expect((await fuzz(target)).finding.what).contain(what);
    });

  for (const target of ["computes for ever", "waits for ever"])
    it(`reports the input with which a decoder ${target}`, async () => {
      expect((await fuzz(target, 500)).finding).deep.equal({ input: "6162", what: "the decoder hangs" });
    });
});
