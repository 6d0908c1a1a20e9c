import { existsSync } from "node:fs";
import { expect } from "chai";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";
import { startDockerd, startFirewalld, startUfw } from "#test-cluster/release/hosts/programs.ts";

const NAME = "tswprograms";

describe("programs on the host of a node", () => {
  let cluster: TestCluster;
  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 170, nodes: 3 });
  });
  after(() => cluster?.down());

  it("ufw denies incoming packets, and writes only to the files of its host", async () => {
    const host = hostOf(cluster, "node1");
    await startUfw(host);
    expect(await host.sh("ufw status verbose"))
      .to.include("Status: active")
      .and.include("deny (incoming)");
    await host.sh("touch /etc/ufw/$1", NAME);
    expect(existsSync(`/etc/ufw/${NAME}`)).to.equal(false);
  });

  it("firewalld has its table, and can be reloaded", async () => {
    const host = hostOf(cluster, "node2");
    await startFirewalld(host);
    expect(await host.sh("firewall-cmd --reload; nft list tables")).to.include("table inet firewalld");
  });

  it("dockerd drops forwarded packets", async () => {
    const host = hostOf(cluster, "node3");
    await startDockerd(host);
    expect(await host.sh("iptables -S FORWARD"))
      .to.include("-P FORWARD DROP")
      .and.include("DOCKER-USER");
  });
});
