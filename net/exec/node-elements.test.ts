import { expect } from "chai";
import { expectApplied } from "#net/exec/testing/encrypted-hosts.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { meshHost } from "#net/plan/testing/mesh-host.ts";
import { macOf } from "#net/plan/testing/testdata.ts";

describe("node sets in the kernel", function () {
  this.timeout(60_000);
  let scratch: ScratchHost;
  let reconciler: PatientReconciler;
  before(() => {
    scratch = scratchHost();
    scratch.netns.exec("sh", "-ec", "ip link add uplink up type bridge; ip addr add 192.0.2.1/24 dev uplink");
    reconciler = new PatientReconciler(scratch.place);
    expectApplied(reconciler.apply(meshHost(2)));
  });
  after(() => {
    reconciler.teardown();
    reconciler.close();
    scratch.remove();
  });

  const nft = (...args: string[]): string =>
    [scratch.netns.exec("nft", ...args), ...["o-4097", "c-t1"].map((ns) => scratch.inside(ns, "nft", ...args))].join();
  const repair = () => expectApplied(reconciler.repair(meshHost(2))).drift;

  it("follow a node that joins and leaves, in the same tables", () => {
    const handles = nft("-at", "list ruleset");
    expectApplied(reconciler.apply(meshHost(3)));
    expect(nft("list ruleset"))
      .to.contain(`0x0100000c : ${macOf(12)}`)
      .and.to.contain("192.0.2.12 : 10.1.0.12");
    expectApplied(reconciler.apply(meshHost(2)));
    expect(nft("list ruleset")).not.to.contain(macOf(12)).and.not.to.contain("192.0.2.12");
    expect(nft("-at", "list ruleset")).to.equal(handles);
  });

  for (const damage of [
    "flush map bridge tswarm mesh_macs",
    `flush map inet tswarm mesh_marks; add element inet tswarm mesh_marks { ${macOf(10)} : 7, ${macOf(99)} : 8 }`,
    "add element inet tswarm mesh_marks { * : 7 }",
    "flush chain inet tswarm zones",
  ])
    it(`are repaired after ${damage}`, () => {
      const words = (): string[] =>
        nft("list ruleset")
          .split(/[\s,]+/)
          .sort();
      const before = words();
      scratch.inside("o-4097", "nft", damage);
      expect(repair()).to.have.length(1);
      expect(words()).to.eql(before);
    });

  it("are intact after a saved ruleset was loaded", () => {
    scratch.inside("o-4097", "sh", "-c", "(echo flush ruleset; nft list ruleset) | nft -f -");
    expect(repair()).to.eql([]);
  });
});
