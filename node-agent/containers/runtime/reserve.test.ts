import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { defaultPids, hostPids, keepReserve, sharedLimits } from "./reserve.ts";

const MIB = 2 ** 20;

describe("the node's reserve", () => {
  it("grows with the host, within limits", () => {
    const reserved = (mib: number) => mib - sharedLimits({ memoryBytes: mib * MIB, pids: 0 }).memoryBytes / MIB;
    expect([512, 2_048, 16_384, 262_144].map(reserved)).to.deep.equal([256, 512, 1_024, 2_048]);
    expect([3_000, 32_768, 4e6].map((pids) => pids - sharedLimits({ memoryBytes: 0, pids }).pids)).to.deep.equal([
      512, 3_276, 4_096,
    ]);
    expect([3_000, 12_000, 32_768].map(defaultPids)).to.deep.equal([1_500, 4_096, 8_192]);
  });

  describe("in a control group", () => {
    const wanted = `${sharedLimits({ memoryBytes: totalmem(), pids: hostPids() }).memoryBytes}`;
    let root: string;
    beforeEach(() => {
      root = mkdtempSync(join(tmpdir(), "tswarm-reserve-"));
      mkdirSync(join(root, "all"));
    });
    afterEach(() => rmSync(root, { recursive: true }));
    const limitAfter = (files: Record<string, string>) => {
      for (const [name, text] of Object.entries(files)) writeFileSync(join(root, name), text);
      keepReserve({ version: 2, root }, "/all", join(root, "record"));
      return readFileSync(join(root, "all/memory.max"), "utf8");
    };

    it("is set if there is no limit", () => {
      expect(limitAfter({ "all/memory.max": "max" })).to.equal(wanted);
    });
    it("leaves the administrator's limit", () => {
      expect(limitAfter({ "all/memory.max": "4096" })).to.equal("4096");
    });
    it("replaces its own limit when the host has grown", () => {
      expect(limitAfter({ "all/memory.max": "4096", "record-memoryBytes": "4096" })).to.equal(wanted);
    });
    it("waits while the containers use more", () => {
      expect(limitAfter({ "all/memory.max": "max", "all/memory.current": `${totalmem()}` })).to.equal("max");
    });
  });
});
