// Tunnels with the kernel's WireGuard, which also carry ESP.
import { expect } from "chai";
import { eventually, exec, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout } from "#test-cluster/netns/cluster.ts";

describe("tunnels between machines", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster = null;
  const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
  const untilBothPass = async () => {
    for (const network of ["plain", "secure"])
      await eventually(`large pings pass on ${network}`, 10_000, () =>
        exec(cluster, "on-node1.1", "ping", "-nc1", "-W2", "-s5000", `tasks.on-node2.${network}`),
      );
  };

  before(async () => {
    cluster = await startCluster("tswwg", 234, 2, 1);
    at("network create plain");
    at("network create --opt encrypted secure");
    for (const node of ["node1", "node2"])
      at(
        `service create --name on-${node} --network plain --network secure --constraint node.hostname==${node} localhost/tools:1 sleep infinity`,
      );
  });
  after(() => cluster?.down());

  for (const node of ["node2", "node1"])
    it(`carry plain and encrypted overlays when ${node} has one`, async () => {
      at(`node update --tunnel --timeout 5m ${node}`);
      expect(cluster.onHost(node, "ip", "-d", "link", "show", "tswg0")).to.match(/^ +wireguard /m);
      await untilBothPass();
      expect(list(cluster, "node1", "net", "tunnels").map(({ Path }) => Path)).to.eql(["direct", "direct"]);
    });

  it("are stations of net why", () => {
    expect(at("net why --timeout 2m on-node1 on-node2")).to.contain("in WireGuard to node2");
  });

  it("return after their link was deleted, and leave the doctor nothing to find", async () => {
    cluster.onHost("node2", "ip", "link", "del", "tswg0");
    await untilBothPass();
    await eventually("the doctor succeeds", 10_000, () => at("net doctor"));
  });
});
