// Tunnels between nodes that advertise no public IPv4 address.
import { expect } from "chai";
import { eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { createEchoServer } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { type Host, makeFilesPrivate } from "#test-cluster/release/hosts/host.ts";
import { runAt } from "#test-cluster/release/hosts/outside.ts";

const NAME = "tswaddresses";
const NUMBER = 218;

let cluster: TestCluster;
const on = (node: string, line: string): string => tsctl(cluster.node(node), ...line.split(" "));
const at = (line: string): string => on("node1", line);

/** Sends many full packets in both directions, to a virtual IP of each family. */
const untilEchoed = async (from: string, to: string): Promise<void> => {
  for (const family of [4, 6]) {
    const script = `head -c 30000 /dev/zero | timeout 5 socat -t3 - tcp${family}:on-${to}:7 | wc -c`;
    await eventually(`${from} reaches ${to} by IPv${family}`, 20_000, () =>
      expect(Number(exec(cluster, `on-${from}.1`, "sh", "-c", script))).to.equal(30_000),
    );
  }
};

const untilHealthy = async (): Promise<void> => {
  for (const line of ["net tunnels", "net doctor", "status"])
    await eventually(`${line} succeeds`, 30_000, () => at(line));
};

describe("tunnels to a cloud with 1:1 NAT", function () {
  this.timeout(300_000);
  this.bail(true);
  const PUBLIC = "192.0.2.11";
  let hosts: Host[];
  const joining = (rest: string): string => `cluster join --token ${at("cluster join-token -q worker").trim()} ${rest}`;
  const pathsFromHome = (): string[] =>
    list(cluster, "node1", "net", "tunnels", "--node", "node3").map(({ To, Path }) => `${To} ${Path}`);
  const moveHome = (address: string): Promise<string> =>
    hosts[2]!.sh(
      `ip -4 addr flush dev eth0; ip addr add ${address}/24 dev eth0; ip route add default via 192.168.1.254`,
    );

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 3, images: await usualArchives() });
    const cloud = { site: "cloud" };
    hosts = await placeHosts(cluster, [cloud, cloud, { site: "home" }]);
    await moveHome("192.168.1.50");
    const gateway = hosts[0]!.home!;
    await runAt(gateway, "nft", "flush chain ip home pass");
    for (const [i, { ipv4 }] of hosts.slice(0, 2).entries()) {
      const address = `192.0.2.${11 + i}`;
      const script = `ip addr add ${address}/24 dev wan; nft 'table ip cloud {
        chain in { type nat hook prerouting priority -100; iifname wan ip daddr ${address} dnat to ${ipv4}; }
        chain out { type nat hook postrouting priority 90; oifname wan ip saddr ${ipv4} snat to ${address}; }
      }'`;
      await runAt(gateway, "sh", "-ec", script);
    }
    for (const host of hosts) await makeFilesPrivate(host);
    await Promise.all(hosts.map(({ name }) => cluster.startAgent(name)));
    at(`cluster init --trusted-network --advertise-addr ${hosts[0]!.ipv4}`);
    on("node2", joining(hosts[0]!.ipv4));
    at("network create --ipv6 back");
  });
  after(() => findCluster(NAME)?.down());

  it("are refused while the manager has no public address", () => {
    expect(refused(cluster, "node3", ...joining(`--tunnel ${PUBLIC}`).split(" "))).to.contain("--public-addr");
    at(`node update --public-addr ${PUBLIC} node1`);
    expect(at("cluster join-token worker")).to.contain(PUBLIC);
  });

  it("are refused without the module and wireguard-go, and leave nothing behind", async () => {
    const expectRefusal = (node: string, line: string): unknown =>
      expect(refused(cluster, node, ...line.split(" "))).to.match(/no module wireguard.*wireguard-go/);
    const untilReported = (problem: RegExp): Promise<unknown> =>
      eventually("the managers know it", 10_000, () =>
        JSON.parse(at("node inspect node1 node2")).map(({ description }) =>
          expect(description.capabilities.wireguard).to.match(problem),
        ),
      );
    const program = (await hosts[0]!.sh("command -v wireguard-go")).trim();
    for (const host of hosts) await host.sh(`mv ${program} ${program}.off`);
    // A test can't take the module from a kernel that has it.
    if (await hosts[0]!.sh("unshare --net ip link add probe type wireguard || echo missing")) {
      await untilReported(/no module/);
      expectRefusal("node3", joining(`--tunnel ${PUBLIC}`));
      expectRefusal("node1", "vpn add laptop --network back --allow-to nodes");
      expectRefusal("node1", "node update --tunnel node2");
    }
    expect(on("node3", "info --format {{.state}}").trim()).to.equal("inactive");
    expect(list(cluster, "node1", "node", "ls")).to.have.length(2);
    expect(list(cluster, "node1", "vpn", "ls")).to.eql([]);
    for (const host of hosts) {
      expect(await host.sh("ip link; ip rule; nft list ruleset")).not.to.match(/tswg|198\.18\./);
      await host.sh(`mv ${program}.off ${program}`);
    }
    await untilReported(/^$/);
  });

  it("connect a home to the manager, and through it to a node without a tunnel", async () => {
    on("node3", joining(`--tunnel ${PUBLIC}`));
    for (const { name } of hosts) createEchoServer(cluster, name);
    await untilEchoed("node3", "node1");
    await untilEchoed("node2", "node3");
    await untilEchoed("node1", "node2");
    await untilHealthy();
    expect(pathsFromHome()).to.have.members(["node1 direct", "node2 relay node1"]);
  });

  it("refuse a public address that nobody has, although the tunnels go on", async () => {
    expect(refused(cluster, "node1", "node", "update", "--public-addr=192.0.2.223", "node1")).to.match(
      /node1 does not answer node3 from 192.0.2.223/,
    );
    expect(at("cluster join-token worker")).to.contain(PUBLIC);
    await untilEchoed("node3", "node2");
  });

  it("tell the home a manager's new address, and let it find the manager after restarts if that is wrong", async () => {
    const untilKnown = (address: string): Promise<unknown> =>
      eventually(`the home knows ${address}`, 30_000, () => expect(on("node3", "info")).to.contain(`${address}:2377`));
    at("node update --force --public-addr 192.0.2.223 node1");
    await untilKnown("192.0.2.223");
    for (let restart = 0; restart < 2; restart++) {
      process.kill(cluster.agentPid("node3"), "SIGKILL");
      await eventually("the agent has ended", 5_000, () => cluster.agentPid("node3") === 0);
      await cluster.startAgent("node3");
      await untilEchoed("node3", "node2");
    }
    at(`node update --public-addr ${PUBLIC} node1`);
    await untilKnown(PUBLIC);
  });

  it("need no relay once the other node has a public address", async () => {
    at("node update --public-addr 192.0.2.12 node2");
    await untilEchoed("node2", "node3");
    await untilHealthy();
    expect(pathsFromHome()).to.have.members(["node1 direct", "node2 direct"]);
  });

  it("name a home that gets the private address of a node without a tunnel", async () => {
    await moveHome(hosts[0]!.ipv4);
    await eventually("there is a finding", 30_000, () =>
      expect(() => at("status"))
        .to.throw()
        .with.property("stdout")
        .that.matches(/node3 has the address of node1.*tsctl node update --tunnel node1/s),
    );
    at("node update --tunnel node1");
    await untilEchoed("node3", "node1");
    await untilHealthy();
  });
});

describe("tunnels between IPv6 addresses", function () {
  this.timeout(300_000);
  before(async () => {
    cluster = await startCluster(NAME, NUMBER, 2, 1, [], { family: 6 });
    at("network create --ipv6 back");
    for (const node of ["node1", "node2"]) createEchoServer(cluster, node);
  });
  after(() => findCluster(NAME)?.down());

  for (const node of ["node2", "node1"])
    it(`carry both families when ${node} has one`, async () => {
      at(`node update --tunnel ${node}`);
      await untilEchoed("node1", "node2");
      await untilEchoed("node2", "node1");
      await untilHealthy();
      expect(at("exec on-node1.1 ip link show eth0")).to.contain("mtu 1350");
      expect(at("net why --timeout 2m on-node1 on-node2:7")).to.contain("in WireGuard to node2");
    });

  it("carry IPv6 with the least MTU", async () => {
    at("cluster update --tunnel-mtu 1330");
    await eventually("the MTU falls", 10_000, () => at("exec on-node1.1 ip link show eth0").includes("mtu 1280"));
    await untilEchoed("node1", "node2");
  });
});
