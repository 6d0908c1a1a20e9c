import { expect } from "chai";
import { batchesOf, runsInMachine, SUITES, suiteOf } from "./suites.ts";

describe("suites of tests", () => {
  it("are chosen by the suffix, and then by the folder", () => {
    const table = {
      "specs/stack/a.test.ts": "unit",
      "node-agent/containers/runtime/oci/a.test.ts": "unit",
      "node-agent/containers/runtime/a.test.ts": "components",
      "proto/rpc/a.system.test.ts": "components",
      "net/flows/a.kernel.test.ts": "components",
      "net/exec/a.vm.test.ts": "vm",
      "test-cluster/simulators/raft/mutants/a.test.ts": "simulators",
      "test-cluster/e2e/one-node/a.test.ts": "clusters",
      "test-cluster/faults/nemesis/a.test.ts": "faults",
      "test-cluster/e2e/nodes/faults.test.ts": "scenarios",
      "test-cluster/e2e/a.long.test.ts": "long",
      "test-cluster/release/hosts/a.test.ts": "hosts",
    };
    for (const [file, suite] of Object.entries(table)) expect(suiteOf(file), file).to.equal(suite);
  });

  it("refuse a file that none of them would run", () => {
    for (const file of ["new/a.test.ts", "test-cluster/new/a.test.ts"])
      expect(() => suiteOf(file)).to.throw(`${file} belongs to no suite`);
  });

  it("run in a machine what depends on the kernel", () => {
    const inMachine = [
      "net/exec/a.vm.test.ts",
      "net/flows/a.kernel.test.ts",
      "node-agent/containers/runtime/a.test.ts",
    ];
    const others = ["net/exec/a.test.ts", "proto/rpc/a.system.test.ts", "node-agent/containers/runtime/oci/a.test.ts"];
    expect([...inMachine, ...others].filter(runsInMachine)).to.deep.equal(inMachine);
  });

  it("put each file into one batch, with files of its top-level folder", () => {
    const batches = batchesOf(["a/1", "a/2", "b/1", "a/3"], { ...SUITES.unit, batchSize: 2 });
    expect(batches).to.deep.equal([["a/1", "a/3"], ["a/2"], ["b/1"]]);
  });

  it("keep files together that share a cluster", () => {
    const shared = ["test-cluster/e2e/one-node/a", "test-cluster/e2e/one-node/b"];
    const own = ["test-cluster/e2e/a", "test-cluster/e2e/b"];
    expect(batchesOf([...shared, ...own], SUITES.clusters)).to.deep.equal([shared, [own[0]], [own[1]]]);
  });
});
