import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import {
  DoctorResponse,
  GetClusterResponse,
  GetNodeResponse,
  ListNodesResponse,
  UpdateClusterResponse,
  UpdateNodeResponse,
} from "#proto/gen/control.ts";
import { ClusterSpec, Node, NodeState } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { turnTunnelsOff, turnTunnelsOn } from "#tsctl/cluster/switch-tunnels.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

/** Two nodes, of which the second may have a firewall that drops the overlays on one path. */
const clusterWith = (tunnel: boolean, closed?: "plain" | "tunnel") => {
  let spec = ClusterSpec.fromPartial({ tunnel });
  const nodes = ["node1", "node2"].map((id) =>
    Node.fromPartial({ id, spec: { tunnel }, description: { hostname: id }, status: { state: NodeState.NODE_READY } }),
  );
  const nodeOf = (ref: string): Node => nodes.find(({ id }) => id === ref)!;
  const control: Partial<Control> = {
    listNodes: async () => ListNodesResponse.fromPartial({ nodes: nodes.map((node) => ({ node })) }),
    getNode: async ({ ref }) => GetNodeResponse.fromPartial({ node: { node: nodeOf(ref) } }),
    getCluster: async () => GetClusterResponse.fromPartial({ view: { cluster: { meta: {}, spec } } }),
    updateCluster: async (request) => {
      spec = request.spec!;
      return UpdateClusterResponse.fromPartial({});
    },
    updateNode: async (request) => {
      nodeOf(request.id).spec = request.spec;
      return UpdateNodeResponse.fromPartial({});
    },
    async *doctor(request) {
      const isClosed = closed === (nodeOf("node2").spec!.tunnel ? "tunnel" : "plain");
      // Like an agent, it only measures if it is asked for the tunnels.
      const findings = isClosed && !request.tunnels ? [{ kind: "firewall", traffic: "overlay", outcome: "open" }] : [];
      yield DoctorResponse.fromPartial({ nodeId: "node2", hostname: "node2", findings });
    },
  };
  const cli = {
    control: async () => fakeControl(control),
    sleep: async () => {},
    monotonic: () => 0,
    out: { write() {} },
  };
  const tunnels = (): boolean[] => [spec, ...nodes.map((node) => node.spec!)].map((each) => each.tunnel === true);
  return { cli: cli as unknown as Cli, tunnels, control };
};

describe("switching the tunnels", () => {
  it("keeps them if a firewall drops plain VXLAN", async () => {
    const { cli, tunnels } = clusterWith(true, "plain");
    expect(await turnTunnelsOff(cli).catch(String)).to.match(
      /firewall of node2 drops the packets of overlays.*so the tunnels stay/,
    );
    expect(tunnels()).not.to.include(false);
  });

  it("keeps the former paths if a firewall drops the overlays in the tunnel", async () => {
    const { cli, tunnels } = clusterWith(false, "tunnel");
    expect(await turnTunnelsOn(cli).catch(String)).to.match(/firewall of node2 drops .* keep their former paths/);
    expect(tunnels()).not.to.include(true);
  });

  it("tests the overlays under a leader of the previous release too", async () => {
    const { cli, control } = clusterWith(false, "tunnel");
    const { doctor } = control;
    control.doctor = async function* (request) {
      if (request.overlays) throw new TswarmError("unsupported", "the server does not know this field");
      yield* doctor(request);
    };
    expect(await turnTunnelsOn(cli).catch(String)).to.match(/firewall of node2 drops/);
  });

  for (const [flag, closed] of [
    ["--tunnel", "tunnel"],
    ["--no-tunnel", "plain"],
  ] as const)
    it(`undoes node update ${flag} only if a firewall drops the overlays on the new path`, async () => {
      const hadTunnel = flag === "--no-tunnel";
      const update = ({ control }) => tsctl(new FakeCluster(), ["node", "update", flag, "node2"], { control });
      const [blocked, open] = [clusterWith(hadTunnel, closed), clusterWith(hadTunnel)];
      expect((await update(blocked)).err).to.match(/firewall of node2 drops .* keeps its former path/);
      expect(blocked.tunnels()).not.to.include(!hadTunnel);
      expect(await update(open)).to.include({ code: 0 });
      expect(open.tunnels().at(-1)).to.equal(!hadTunnel);
    });

  it("ignores a firewall that closes only the former path", async () => {
    const [plain, tunnelled] = [clusterWith(false, "plain"), clusterWith(true, "tunnel")];
    await turnTunnelsOn(plain.cli);
    expect(plain.tunnels()).not.to.include(false);
    await turnTunnelsOff(tunnelled.cli);
    expect(tunnelled.tunnels()).not.to.include(true);
  });
});
