import { expect } from "chai";
import * as fc from "fast-check";
import {
  formatCpus,
  formatDuration,
  formatSize,
  joinCommand,
  parseCpus,
  parseDuration,
  parseSize,
  splitCommand,
} from "#specs/quantities.ts";

const table = <T>(parse: (text: string) => T, cases: [string, T][]) => {
  for (const [text, value] of cases) it(`"${text}"`, () => expect(parse(text)).to.deep.equal(value));
};

describe("durations", () =>
  table(parseDuration, [
    ["10s", 10_000],
    ["1m30s", 90_000],
    ["1.5h", 5_400_000],
    ["250ms", 250],
    ["99999999999h", Number.MAX_SAFE_INTEGER],
    ["1500us", 2],
    ["0", 0],
    ["10", undefined],
    ["-1s", undefined],
    ["1s ", undefined],
    ["s", undefined],
    ["", undefined],
  ]));

describe("sizes", () =>
  table(parseSize, [
    ["64m", 64 << 20],
    ["64MiB", 64 << 20],
    ["1.5g", 1.5 * 2 ** 30],
    ["1024", 1024],
    ["1kb", 1024],
    ["12b", 12],
    ["9999999t", Number.MAX_SAFE_INTEGER],
    ["m", undefined],
    ["1x", undefined],
    ["-1m", undefined],
  ]));

describe("CPUs", () =>
  table(parseCpus, [
    ["0.5", 5e8],
    [".25", 2.5e8],
    ["2", 2e9],
    ["1e3", undefined],
    ["-1", undefined],
    ["", undefined],
  ]));

describe("command lines", () =>
  table(splitCommand, [
    ["sleep infinity", ["sleep", "infinity"]],
    [`sh -c 'echo "x y"'`, ["sh", "-c", 'echo "x y"']],
    [`a "b \\" c" d\\ e ''`, ["a", 'b " c', "d e", ""]],
    ["open 'quote", undefined],
    ["  ", []],
  ]));

describe("formatted amounts", () => {
  it("use the shortest form", () => {
    expect([0, 250, 5_000, 90_000, 3_601_000].map(formatDuration)).to.deep.equal([
      "0s",
      "250ms",
      "5s",
      "1m30s",
      "1h1s",
    ]);
    expect([0, 1_500, 64 << 20, 3 * 2 ** 29].map(formatSize)).to.deep.equal(["0B", "1500B", "64MiB", "1536MiB"]);
    expect([5e8, 2e9, 1].map(formatCpus)).to.deep.equal(["0.5", "2", "0.000000001"]);
    expect(joinCommand(["sh", "-c", "it's x", ""])).to.equal(`sh -c 'it'\\''s x' ''`);
  });

  it("can be parsed again", () =>
    fc.assert(
      fc.property(fc.nat(1e12), fc.array(fc.string()), (n, words) => {
        expect([parseDuration(formatDuration(n)), parseSize(formatSize(n)), parseCpus(formatCpus(n))]).to.deep.equal([
          n,
          n,
          n,
        ]);
        expect(splitCommand(joinCommand(words))).to.deep.equal(words);
      }),
    ));
});
