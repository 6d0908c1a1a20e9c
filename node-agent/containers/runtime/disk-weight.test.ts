import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { cgroupFeatures, setDiskWeight } from "./cgroup.ts";

describe("weights on disks with cgroup v2", () => {
  let root: string;
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "tswarm-weights-"));
    mkdirSync(join(root, "box"));
    writeFileSync(join(root, "cgroup.controllers"), "cpu io\n");
  });
  afterEach(() => rmSync(root, { recursive: true }));

  it("need BFQ or iocost", () => {
    const features = () => cgroupFeatures({ version: 2, root }, root);
    expect(features()).to.deep.equal({ oomKillDisable: false, diskWeight: false, deviceWeights: false });
    writeFileSync(join(root, "io.cost.model"), "");
    expect(features()).to.include({ diskWeight: true, deviceWeights: false });
    mkdirSync(join(root, "bfq"));
    expect(features()).to.include({ deviceWeights: true });
  });

  it("are written in the range of each file", () => {
    const set = () => setDiskWeight({ version: 2, root }, "/box", 1000);
    expect(set).to.throw("no weights for disks");
    const files = ["io.bfq.weight", "io.weight"].map((name) => join(root, "box", name));
    for (const file of files) writeFileSync(file, "");
    set();
    expect(files.map((file) => readFileSync(file, "utf8"))).to.deep.equal(["1000", "10000"]);
  });
});
