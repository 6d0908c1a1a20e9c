import { expect } from "chai";
import { applyAssignments, emptyView } from "#node-agent/cluster/session/view.ts";
import { servedPorts } from "#node-agent/tasks/reconcile/readiness.ts";
import { Assignments } from "#proto/gen/dispatcher.ts";
import { type ContainerSpec, PortConfig, PortProtocol, Task } from "#proto/gen/types.ts";

describe("ports that a task is expected to listen on", () => {
  const exposed = ["80/tcp", "443", "53/udp", "9/sctp"];
  const published = [
    PortConfig.fromPartial({ target: 8080, protocol: PortProtocol.TCP }),
    PortConfig.fromPartial({ target: 53, protocol: PortProtocol.UDP }),
  ];
  const portsOf = (container: Partial<ContainerSpec>, serviceId = "s", ports = published) =>
    [
      ...servedPorts(
        Task.fromPartial({ id: "t", serviceId, spec: { container }, ports }),
        exposed,
        emptyView.published,
      ),
    ].sort((a, b) => a - b);

  it("are the published TCP ports and those that its image exposes", () => {
    expect(portsOf({ image: "web" })).to.deep.equal([80, 443, 8080]);
  });

  it("are only the published ports when it does not run the image's command", () => {
    expect(portsOf({ image: "web", args: ["sleep", "infinity"] })).to.deep.equal([8080]);
    expect(portsOf({ image: "web", command: ["/bin/sleep"] })).to.deep.equal([8080]);
    expect(portsOf({ image: "web", args: ["sleep", "infinity"] }, "s", [])).to.deep.equal([]);
  });

  it("include the ports that its service publishes in mode ingress", () => {
    const put = [{ item: { $case: "publish", value: { serviceId: "s", ports: published } } } as const];
    const view = applyAssignments(emptyView, Assignments.fromPartial({ networks: [{ networkId: "in", put }] }));
    const task = Task.fromPartial({ id: "t", serviceId: "s", attachments: [{ networkId: "in" }] });
    expect([...servedPorts(task, [], view.published)]).to.deep.equal([8080]);
  });

  it("are none for a standalone container", () => {
    expect(portsOf({ image: "web" }, "")).to.deep.equal([]);
  });
});
