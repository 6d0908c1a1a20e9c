import { expect } from "chai";
import { captureProgram, followProgram, runProgram } from "./program.ts";

describe("captureProgram", () => {
  it("passes input that is larger than a pipe", async () => {
    const input = "x".repeat(200_000);
    const { code, stdout } = await captureProgram(["cat"], { input });
    expect([code, stdout.toString() === input]).to.deep.equal([0, true]);
  });

  it("does not wait for a program that ignores its input", async () => {
    expect((await captureProgram(["true"], { input: "x".repeat(200_000) })).code).to.equal(0);
  });
});

describe("followProgram", () => {
  it("splits long lines, and reads no faster than they are handled", async () => {
    const lengths: number[] = [];
    const script = "head -c 1000000 /dev/zero | tr '\\0' x; echo; echo end";
    let isBusy = false;
    const code = await followProgram(["sh", "-c", script], {}, async (line) => {
      expect(isBusy).to.equal(false);
      isBusy = true;
      await new Promise((resolve) => setImmediate(resolve));
      isBusy = false;
      lengths.push(line.length);
    });
    expect(code).to.equal(0);
    expect(lengths.reduce((sum, length) => sum + length, 0)).to.equal(1_000_003);
    expect(Math.max(...lengths)).to.be.lessThan(200_000);
  });
});

describe("runProgram", () => {
  it("reports only the beginning of many errors", async () => {
    const script = "yes 'cp: no space left on device' | head -c 20000000 >&2; exit 1";
    const { message } = await runProgram("failed to copy", ["sh", "-c", script], 60_000).catch((error) => error);
    expect(message)
      .to.match(/^failed to copy: cp: no space/)
      .and.to.have.lengthOf.below(5_000);
  });
});
