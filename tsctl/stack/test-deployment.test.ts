import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { ProbeResult } from "#proto/gen/control.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl stack deploy --test", () => {
  /** Deploys an update of web. `outcome`: the result of each probe. */
  const deploy = async (outcome: string) => {
    const cluster = new FakeCluster();
    const spec = (image: string) =>
      ServiceSpec.fromPartial({ annotations: { name: "demo_web" }, replicas: 1, task: { container: { image } } });
    const { service } = await cluster.control.createService({ spec: spec("web:1") });
    await cluster.control.updateService({ id: service!.id, version: 0, spec: spec("web:2"), rollback: false });
    const control = fakeControl({
      deployStack: async () => ({
        actions: [{ kind: "service", name: "demo_web", action: "update", id: service!.id }],
      }),
      async *probe({ probes }: { probes: object[] }) {
        for (const index of probes.keys())
          yield ProbeResult.fromPartial({ index, outcome, addresses: ["192.0.2.7"], rttUs: 300 });
      },
    });
    const yaml = "services: { web: { image: web:2 } }\nx-tests: [{ from: node-1, to: 192.0.2.7:80 }]";
    const command = ["stack", "deploy", "--test", "-q", "-c", "-", "demo"];
    const ran = await tsctl(cluster, command, { control, files: { "-": yaml } });
    return { ...ran, image: cluster.services.get(service!.id)!.spec!.task!.container!.image };
  };

  it("keeps the update if all tests pass", async () => {
    const { out, code, image } = await deploy("answered");
    expect(out).to.contain("0 failed, 1 passed");
    expect(code).to.equal(0);
    expect(image).to.equal("web:2");
  });

  it("reverts the update if a test fails", async () => {
    const { out, code, image } = await deploy("refused");
    expect(out).to.contain("1 failed, 0 passed");
    expect(out).to.contain("Rolling back service demo_web");
    expect(code).to.equal(1);
    expect(image).to.equal("web:1");
  });

  it("refuses a file without tests before anything is deployed", async () => {
    const files = { "s.yaml": "services: { web: { image: web:2 } }" };
    const ran = await tsctl(undefined, ["stack", "deploy", "--test", "-c", "s.yaml", "demo"], { files });
    expect(ran.err).to.contain("the file has no tests");
  });
});
