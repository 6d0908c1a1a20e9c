// Faults and the change-over are in tunnels.long.test.ts.
import { expect } from "chai";
import { eventually, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { createEchoServer, startEchoes } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";

describe("two homes with the same subnet", () => {
  const NAME = "tswrelay";
  after(() => findCluster(NAME)?.down());

  it("share an overlay through a relay", async () => {
    await findCluster(NAME)?.down();
    const cluster = await createCluster({ name: NAME, number: 236, nodes: 3, images: await usualArchives() });
    const hosts = await placeHosts(cluster, ["server", { site: "a" }, { site: "b" }]);
    await formCluster(cluster, 1, [], { ...formOptionsOf(hosts), hasDefaults: true });
    tsctl(hosts[0], "network", "create", "back");
    for (const name of ["node2", "node3"]) createEchoServer(cluster, name);
    const paths = await eventually("all tunnels answer", 20_000, () => list(cluster, "node1", "net", "tunnels"));
    expect(paths.find(({ From, To }) => From + To === "node2node3").Path).to.equal("relay node1");
    using echoes = startEchoes(cluster, "node2", "node3");
    await echoes.continues();
  }).timeout(180_000);
});
