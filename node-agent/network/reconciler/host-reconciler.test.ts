import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { egressName } from "#net/model/ifname.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { Endpoint, PublishedService } from "#proto/gen/dispatcher.ts";
import { Network, Task } from "#proto/gen/types.ts";

const VTEP = "192.0.2.1";
const VNI = 4096;

/** A node without tasks, in a cluster with one published port. */
const view: View = {
  ...emptyView,
  networks: new Map([
    [
      "ing",
      Network.fromPartial({
        id: "ing",
        vni: VNI,
        spec: { annotations: { name: "ingress" }, driver: "overlay", ingress: true },
        subnets: [{ subnet: "10.0.0.0/24", gateway: "10.0.0.1" }],
      }),
    ],
  ]),
  endpoints: new Map([["own", Endpoint.fromPartial({ networkId: "ing", nodeId: "n1", ipv4: "10.0.0.2", vtep: VTEP })]]),
  published: new Map([
    [
      "publish/s1",
      PublishedService.fromPartial({ serviceId: "s1", ports: [{ target: 80, published: 8080 }], backends: [] }),
    ],
  ]),
};

describe("host networking", () => {
  let scratch: ScratchHost;
  let host: HostReconciler;

  beforeEach(() => {
    scratch = scratchHost();
    scratch.netns.exec("ip", "link", "add", "uplink", "type", "bridge");
    scratch.netns.exec("ip", "addr", "add", `${VTEP}/24`, "dev", "uplink");
    scratch.netns.exec("ip", "link", "set", "uplink", "up");
    host = startHostReconciler({
      pidOf: () => 0,
      lan: { of: () => [], planFor: () => undefined, problems: () => [] },
      ...scratch.place,
      logger: silentLogger,
      supervisor: createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
      onChange: () => {},
      canEncrypt: false,
    });
  });
  afterEach(async () => {
    host.doctor.stop();
    await host.removeAll();
    await host.stop();
    scratch.remove();
  });

  const links = (): string[] => scratch.netns.ip("link").map((link) => link.ifname);

  it("connects other tasks while one waits for a name that is in use", async () => {
    const onBridge = (n: number) => {
      const options = { "com.docker.network.bridge.name": `own${n}` };
      const subnets = [{ subnet: `172.20.${n}.0/24`, gateway: `172.20.${n}.1` }];
      const network = Network.fromPartial({ id: `net${n}`, spec: { driver: "bridge", options }, subnets });
      const attachments = [{ networkId: network.id, ipv4: `172.20.${n}.2/24`, mac: `02:42:00:00:00:0${n}` }];
      return { network, task: Task.fromPartial({ id: `t${n}`, attachments }) };
    };
    const [waiting, other] = [onBridge(1), onBridge(2)];
    host.inputs.self = { ...host.inputs.self, nodeId: "n1", vtep: VTEP, ownVtep: VTEP };
    host.inputs.view = {
      ...emptyView,
      networks: new Map([waiting, other].map(({ network }) => [network.id, network])),
    };
    scratch.netns.exec("ip", "link", "add", "own1", "type", "bridge");
    for (const { task } of [waiting, other]) host.inputs.tasks.set(task.id, task);
    const connected = host.applyFor(waiting.task);
    await host.applyFor(other.task);
    scratch.netns.exec("ip", "link", "del", "own1");
    await connected;
    expect(scratch.inside("c-t1", "ping", "-c1", "-W10", "172.20.1.1")).to.match(/ 1 received/);
  });

  it("removes the default bridge that an earlier agent has kept without containers", async () => {
    host.inputs.self = { ...host.inputs.self, nodeId: "n1", vtep: VTEP, ownVtep: VTEP };
    expect(host.needsNetworking()).to.equal(false);
    scratch.netns.exec("ip", "link", "add", "ts0", "type", "bridge");
    expect(host.needsNetworking()).to.equal(true);
    await host.apply();
    expect(links()).to.have.members(["lo", "uplink"]);
    expect(host.needsNetworking()).to.equal(false);
  });

  it("does not restore published ports after the node has left its cluster", async () => {
    host.inputs.self = { ...host.inputs.self, nodeId: "n1", vtep: VTEP, ownVtep: VTEP };
    host.inputs.view = view;
    await host.apply();
    expect(links()).to.include(egressName(VNI));
    await host.removeAll();
    await host.doctor.examine({ repair: true });
    expect(links()).to.have.members(["lo", "uplink"]);
  });
});
