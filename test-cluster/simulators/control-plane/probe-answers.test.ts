import { expect } from "chai";
import { ControlDefinition, ProbeKind, ProbeRequest } from "#proto/gen/control.ts";
import { createClient } from "#proto/rpc/client.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { localAddress } from "#test-cluster/simulators/control-plane/manager.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";

describe("probes of simulated agents", function () {
  this.timeout(60_000);
  let sim: QuietCluster;
  afterEach(() => sim.remove());

  it("find what is true of a host whose agent has ended", async () => {
    sim = new QuietCluster({ managers: 1, workers: 2 });
    await sim.pass(3_000);
    await sim.createOverlay("net");
    const on = (name) => ({
      container: { image: IMAGE },
      networks: [{ target: "net" }],
      placement: { constraints: [`node.hostname==${name}`] },
    });
    await sim.createServices({
      client: { replicas: 1, task: on("w1") },
      web: { replicas: 1, task: on("w2"), ports: [{ target: 80, published: 8080 }] },
    });
    const { state } = sim.reference;
    const [client, web, w2] = [sim.running("client")[0], sim.running("web")[0], sim.host("w2")];
    const { networkId: ingressId, ipv4: ingressOfW2 } = state.get("node", w2.nodeId).ingress;
    const addressOn = (networkId) => web.attachments.find((it) => it.networkId === networkId).ipv4.split("/")[0];
    const ping = { nodeId: "node-w1", kind: ProbeKind.PROBE_PING };
    const station = { vni: state.get("network", ingressId).vni };
    const probes = [
      { ...ping, target: w2.address },
      { ...ping, taskId: client.id, target: addressOn(client.attachments[0].networkId) },
      { ...ping, station, target: ingressOfW2 },
      { ...ping, station, kind: ProbeKind.PROBE_TCP, target: addressOn(ingressId), port: 80 },
    ];
    const channel = sim.net.dial({ host: "m1", actor: sim.time.world, peer: undefined }, localAddress("m1"));
    const outcomes = async () => {
      const results = Array.fromAsync(
        createClient(ControlDefinition, channel).probe(ProbeRequest.fromPartial({ probes })),
      );
      await sim.pass(0);
      await sim.pass(2_500);
      return (await results).sort((a, b) => a.index - b.index).map(({ outcome }) => outcome);
    };
    w2.crash("ends");
    expect(await outcomes()).to.deep.equal(["answered", "answered", "answered", "answered"]);
    w2.containers.get(web.id).state = "exited";
    expect(await outcomes()).to.deep.equal(["answered", "answered", "answered", "refused"]);
    sim.world.links.cut("w2", "w1");
    expect(await outcomes()).to.deep.equal(["timeout", "timeout", "timeout", "timeout"]);
  });
});
