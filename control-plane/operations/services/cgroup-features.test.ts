import { expect } from "chai";
import { refused, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster } from "#control-plane/operations/testing/network-fixture.ts";
import { ContainerSpec, Node } from "#proto/gen/types.ts";
import { discardWarnings, withoutUnsupported } from "./cgroup-features.ts";

const run = (settings: object) =>
  start(cluster(), running("job", [], { spec: { container: { image: "localhost/web:1", ...settings } } }));

describe("settings that only some kernels have", () => {
  const deviceWeights = [{ path: "/dev/sda", rate: 20 }];
  const wanted = ContainerSpec.fromPartial({ oomKillDisable: true, diskWeight: 300, deviceWeights });

  it("are kept if the node has them, and the others are discarded with a warning", () => {
    const node = Node.fromPartial({ description: { cgroupFeatures: { diskWeight: true, deviceWeights: true } } });
    const got = withoutUnsupported(wanted, node);
    expect(got).to.deep.equal({ ...wanted, oomKillDisable: false });
    expect(discardWarnings(wanted, got)).to.deep.equal([
      "The kernel of the node does not support OomKillDisable. The setting was discarded.",
    ]);
  });

  it("are checked before they are discarded", () => {
    expect(run({ diskWeight: 300 }).spec!.container!.diskWeight).to.equal(0);
    expect(refused(() => run({ diskWeight: 5 })).field).to.equal("task.container.diskWeight");
  });
});

describe("annotations for the runtime", () => {
  it("can't control it", () => {
    for (const key of ["run.oci.hooks.stdout", "org.systemd.property.Delegate", "org.tswarm.task", ""])
      expect(refused(() => run({ runtimeAnnotations: { [key]: "x" } })).field).to.contain("runtimeAnnotations");
  });
});
