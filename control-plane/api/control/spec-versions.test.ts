import { expect } from "chai";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { followSpecVersions } from "./spec-versions.ts";

describe("the version of a client's change", () => {
  it("stays valid while a rollout proceeds, but not over another spec", () => {
    const c = operatedCluster(1);
    const present = followSpecVersions(c.state, "service");
    const { id } = c.create("web");
    c.settle();
    const version = () => c.service("web").meta.version;
    const beforeUpdate = version();
    c.update("web", { task: { container: { env: { version: "2" } } } });
    const duringRollout = version();
    c.settle();
    expect(version()).to.be.above(duringRollout);
    const given = [beforeUpdate, duringRollout, version() + 1];
    expect(given.map((one) => present(id, one))).to.deep.equal([beforeUpdate, version(), version() + 1]);
    c.update("web", { replicas: 2, task: { container: { env: { version: "2" } } } });
    expect(present(id, duringRollout)).to.equal(duringRollout);
  });
});
