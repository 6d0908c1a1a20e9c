// One story: a cluster that is created without flags grows to three servers, turns its tunnels off and on, and shrinks again.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { containerOf, createEchoServer, MARKER, startEchoes } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { makeFilesPrivate } from "#test-cluster/release/hosts/host.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

describe("the tunnels of a new cluster", function () {
  this.timeout(300_000);
  this.bail(true);
  const NAME = "tswdefault";
  let [cluster, hosts, first, second, third] = [];
  const at = (line) => tsctl(first, ...line.split(" "));
  const token = () => at("cluster join-token -q worker").trim();
  const joining = () => ["cluster", "join", "--token", token(), first.ipv4];
  const askDocker = async ({ name }, path, body) => {
    const curl = ["curl", "-sS", "--noproxy", "*", "--unix-socket", join(cluster.node(name).dir, "run/docker.sock")];
    await eventually("the Engine API answers", 10_000, () => existsSync(curl.at(-1)));
    const json = ["-H", "Content-Type: application/json", "-d", JSON.stringify(body)];
    return runAt(routerOf(cluster), ...curl, ...json, `http://docker/v1.43${path}`);
  };
  const block = (host, port = 4793) =>
    host.sh(
      `nft 'table inet test { chain test { type filter hook input priority 0; iifname != "tswg0" udp dport ${port} drop; }; }'`,
    );
  const heal = (host) => host.sh("nft delete table inet test");
  const untilClean = (host) =>
    eventually(`${host.name} has no tunnel`, 10_000, async () => {
      expect(await host.sh("ip link; ip rule; nft list ruleset")).not.to.match(/tswg|198\.18\./);
      return expect(await host.sh("ss -Hlun sport = 4793")).to.equal("");
    });
  const mtu = () => Number(at("exec on-node1.1 cat /sys/class/net/eth0/mtu"));
  const nodes = () => JSON.parse(at("node inspect node1 node2 node3"));

  /** Returns whether plain VXLAN or the bytes of the echoes have crossed the servers' network during `work`. */
  const showsPlainText = async (work) => {
    const file = join(cluster.layout.dir, "capture");
    const [program, ...args] = routerOf(cluster).enter("tcpdump", "-ibr0", "--immediate-mode", "-Zroot", `-w${file}`);
    const tcpdump = spawn(program, args);
    const closed = once(tcpdump, "close");
    await once(tcpdump.stderr, "data");
    await work().finally(() => tcpdump.kill());
    await closed;
    const captured = (filter) => runAt(routerOf(cluster), "tcpdump", "-Zroot", "-nc9", `-r${file}`, filter);
    expect(await captured("udp and greater 1400")).not.to.equal("");
    return (await captured("udp port 4789 or net 198.18.0.0/16")) !== "" || readFileSync(file).includes(MARKER);
  };

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 233, nodes: 3, images: await usualArchives() });
    hosts = await placeHosts(cluster, ["server", "server", "server"]);
    [first, second, third] = hosts;
    for (const host of hosts) await makeFilesPrivate(host);
    await first.sh("mv /usr/bin/wg /usr/bin/wg.off");
    await Promise.all(hosts.map(({ name }) => cluster.startAgent(name)));
  });
  after(() => findCluster(NAME)?.down());

  it("cost the first node nothing, which needs no WireGuard", async () => {
    expect(await askDocker(first, "/swarm/init", { AdvertiseAddr: first.ipv4 })).to.match(/^"\w{25}"/);
    at("network create back");
    createEchoServer(cluster, "node1");
    at("service create --name web --mode global -p 8080:80 localhost/web:1");
    at("node update --label-add rack=a node1");
    await untilClean(first);
    expect(mtu()).to.equal(1450);
    expect(at("status")).to.contain("Nothing is wrong");
  });

  it("refuse the second node while the first one lacks WireGuard", async () => {
    expect(refused(cluster, "node2", ...joining())).to.match(/node1 needs WireGuard.*wireguard-tools/);
    expect(list(cluster, "node1", "node", "ls")).to.have.length(1);
    await first.sh("mv /usr/bin/wg.off /usr/bin/wg");
    await eventually("the manager knows it", 10_000, () =>
      expect(JSON.parse(at("node inspect node1"))[0].description.capabilities.wireguard).to.equal(""),
    );
  });

  it("begin with the second node, and show no plain text, also while a port is blocked", async () => {
    const before = containerOf(cluster, "node1");
    const grow = async () => {
      tsctl(second, ...joining());
      createEchoServer(cluster, "node2");
      using echoes = startEchoes(cluster, "node1", "node2");
      await echoes.continues();
      await block(third);
      const answer = await askDocker(third, "/swarm/join", { JoinToken: token(), RemoteAddrs: [first.ipv4] });
      expect(answer).to.contain("UDP port 4793");
      await heal(third);
      createEchoServer(cluster, "node3");
      using further = startEchoes(cluster, "node3", "node1");
      await Promise.all([echoes.continues(), further.continues()]);
    };
    expect(await showsPlainText(grow)).to.equal(false);
    expect(containerOf(cluster, "node1")).to.eql(before);
    expect(mtu()).to.equal(1370);
    await eventually("all nodes accept only the tunnel", 30_000, () =>
      expect(nodes().map(({ tunnel }) => tunnel.carriesOverlays)).to.eql([true, true, true]),
    );
  });

  it("stay if a host's firewall drops plain VXLAN", async () => {
    using echoes = startEchoes(cluster, "node1", "node3");
    await block(third, 4789);
    const refusal = refused(cluster, "node1", "cluster", "update", "--trusted-network");
    expect(refusal, refusal).to.match(
      /firewall of node3 drops the packets of overlays.*On node3, run .*udp dport 4789 accept/s,
    );
    await echoes.continues();
    await heal(third);
  });

  it("end with --trusted-network, and stay off if a port is blocked, without ending a connection", async () => {
    using echoes = startEchoes(cluster, "node1", "node3");
    await echoes.continues();
    at("cluster update --trusted-network");
    for (const host of hosts) await untilClean(host);
    expect(await showsPlainText(echoes.continues)).to.equal(true);
    await block(third);
    expect(refused(cluster, "node1", "cluster", "update", "--tunnel")).to.match(
      /node3 gets no answer from node[12] and node[12] on UDP port 4793/,
    );
    await heal(third);
    for (const host of hosts) await untilClean(host);
    expect(nodes().map(({ spec }) => Boolean(spec.tunnel))).to.eql([false, false, false]);
    await echoes.continues();
  });

  it("return for all nodes with --tunnel, without ending a connection", async () => {
    using echoes = startEchoes(cluster, "node1", "node3");
    await echoes.continues();
    at("cluster update --tunnel");
    await echoes.continues();
    expect(await showsPlainText(echoes.continues)).to.equal(false);
  });

  it("end when the first node is alone again", async () => {
    for (const host of [second, third]) {
      tsctl(host, "cluster", "leave");
      at(`node rm ${host.name}`);
    }
    await untilClean(first);
    expect(at("cluster update --tunnel")).to.contain("All nodes have a tunnel");
    await untilClean(first);
  });
});
