// One story: two servers without tunnels get two nodes in homes, change over, and meet faults.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { guideCommands } from "#test-cluster/e2e/guide-commands.ts";
import { containerOf, createEchoServer, MARKER, startEchoes } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { changePublicAddress, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { makeFilesPrivate } from "#test-cluster/release/hosts/host.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

describe("tunnels between nodes", function () {
  this.timeout(300_000);
  this.bail(true);
  const NAME = "tswtunnels";
  let [cluster, hosts, first, second, homeA, homeB] = [];
  const at = (line) => tsctl(first, ...line.split(" "));
  const outputOf = (line) => {
    try {
      return at(line);
    } catch (error) {
      return error.stdout;
    }
  };
  const untilStatus = (pattern) =>
    eventually(`status has ${pattern}`, 30_000, () => expect(outputOf("status")).to.match(pattern));
  const joining = (...flags) => [
    "cluster",
    "join",
    "--token",
    at("cluster join-token -q worker").trim(),
    ...flags,
    first.ipv4,
  ];
  const paths = () => list(cluster, "node1", "net", "tunnels");
  const relay = async () =>
    (await eventually("all tunnels answer", 20_000, paths)).find(({ From, To }) => From + To === "node3node4").Path;
  const containers = () => hosts.map(({ name }) => containerOf(cluster, name));
  const runGuide = (heading) =>
    guideCommands("tunnels")
      .get(heading)
      .map((line) => at(line.replace("tsctl ", "")));
  const drop = (place, hook, match) =>
    runAt(place, "nft", `table inet test { chain test { type filter hook ${hook} priority 0; ${match} drop; }; }`);
  const heal = (place) => runAt(place, "nft", "delete table inet test");
  const on = ({ name }) => ({ enter: (...command) => cluster.command(name, ...command) });
  const killAgent = async ({ name }) => {
    process.kill(cluster.agentPid(name), "SIGKILL");
    await eventually("the agent has ended", 5_000, () => cluster.agentPid(name) === 0);
  };

  /** Whether a datagram in plain VXLAN, from a machine that is no node, arrives in the container of node1. */
  const injects = async () => {
    const { pid, address, mac } = containerOf(cluster, "node1");
    const [{ vni }] = JSON.parse(at("network inspect back"));
    const count = () => readFileSync(`/proc/${pid}/net/snmp`, "utf8").match(/^Udp: \d+ (\d+)/m)[1];
    const before = count();
    await runAt(
      routerOf(cluster),
      "sh",
      "-ec",
      `ip link add vx up type vxlan id ${vni} remote ${first.ipv4} dstport 4789
      ip addr add ${address.replace(/\d+$/, 200)}/24 dev vx; ip neigh add ${address} lladdr ${mac} dev vx
      echo x | socat -u - udp:${address}:9; sleep 1; ip link del vx`,
    );
    return count() !== before;
  };

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 232, nodes: 4, images: await usualArchives() });
    hosts = await placeHosts(cluster, ["server", "server", { site: "a" }, { site: "b", isStrict: true }]);
    [first, second, homeA, homeB] = hosts;
    for (const host of hosts) await makeFilesPrivate(host);
    await Promise.all(hosts.map(({ name }) => cluster.startAgent(name)));
    at(`cluster init --trusted-network --advertise-addr ${first.ipv4}`);
    tsctl(second, ...joining());
    at("network create back");
    for (const name of ["node1", "node2"]) createEchoServer(cluster, name);
  });
  after(() => findCluster(NAME)?.down());

  it("advise against plain overlays between public addresses, and keep other machines out of them", async () => {
    expect(at("status")).to.contain("use public addresses without encryption");
    expect(await injects()).to.equal(false);
  });

  it("are refused with the reason, and leave nothing behind", async () => {
    const refusal = (...flags) => refused(cluster, "node3", ...joining(...flags));
    expect(refusal()).to.match(/NAT gateway translates it to 192.0.2.201.*--tunnel/);
    expect(refusal("--tunnel", "--site", "My Home")).to.match(/site: "My Home" is not/);
    await homeA.sh("ip route add 198.18.200.0/24 dev eth0");
    expect(refusal("--tunnel")).to.match(/198.18.200.0\/24 overlaps.*--tunnel-subnet/);
    await homeA.sh("ip route del 198.18.200.0/24; mv /usr/bin/wg /usr/bin/wg.off");
    expect(refusal("--tunnel")).to.match(/wg is missing.*wireguard-tools/);
    const pid = await homeA.sh("mv /usr/bin/wg.off /usr/bin/wg; socat -u udp-recv:4793 - >/dev/null 2>&1 & echo $!");
    await eventually("the port is taken", 5_000, () => homeA.sh("ss -lun | grep :4793"));
    expect(refusal("--tunnel")).to.match(/UDP port 4793 is taken by socat/);
    process.kill(Number(pid));
    expect(list(cluster, "node1", "node", "ls")).to.have.length(2);
    for (const host of hosts)
      expect(await host.sh("ip link; ip rule; nft list ruleset")).not.to.match(/tswg|198\.18\./);
  });

  it("keep open connections when the first one lowers the MTU", async () => {
    using echoes = startEchoes(cluster, "node1", "node2");
    await echoes.continues();
    tsctl(homeA, ...joining("--tunnel", "--site", "a"));
    createEchoServer(cluster, "node3");
    expect(at("exec on-node1.1 ip link show eth0")).to.contain("mtu 1370");
    await echoes.continues();
    expect(refused(cluster, "node1", "node", "promote", "node3")).to.contain("behind NAT");
  });

  it("let no container behind the firewalls of another host", async () => {
    const { addr } = JSON.parse(at("node inspect node3"))[0].status;
    await first.sh(`ping -c1 -W5 ${addr}`);
    expect(outputOf(`exec on-node1.1 ping -c1 -W1 ${addr}`)).to.contain("100% packet loss");
  });

  it("give no task to a node whose UDP is blocked, and name the port", async () => {
    expect(refused(cluster, "node4", ...joining("--tunnel", "--site", "a"))).to.match(/node3 in site a connects from/);
    await drop(homeB.home, "forward", "udp dport 4793");
    expect(refused(cluster, "node4", ...joining("--tunnel", "--site", "b"))).to.contain("UDP port 4793");
    await untilStatus(/node4 has had no handshake with node[12].*UDP port 4793/s);
    at("service create -d --name early --constraint node.site==b localhost/web:1");
    await eventually("the task waits", 5_000, () =>
      at("service ps --no-trunc early").includes("tunnel has not worked"),
    );
    at("service rm early");
    await heal(homeB.home);
    await relay();
    createEchoServer(cluster, "node4");
  });

  it("let members change over as the guide says, with their connections and tasks", async () => {
    const before = containers();
    using direct = startEchoes(cluster, "node1", "node2");
    using home = startEchoes(cluster, "node3", "node2");
    await Promise.all([direct.continues(), home.continues()]);
    runGuide("Change an existing cluster over");
    await Promise.all([direct.continues(), home.continues()]);
    expect(containers()).to.eql(before);
    expect(await injects()).to.equal(false);
    await untilStatus(/Nothing is wrong/);
    expect(runGuide("Check the tunnels").join()).not.to.contain("without encryption");
  });

  it("prefer the tasks of the own site for ports and routes", async () => {
    runGuide("Name the sites");
    at("service update --publish-add cache.test:80/http cache");
    const tasks = list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "cache");
    for (const host of [first, homeA]) {
      const own = tasks.find(({ Node }) => Node === host.name).ID.slice(0, 12);
      for (const port of [80, 8090]) {
        const curl = `curl -fsm3 --noproxy '*' -H Host:cache.test -H Connection:close '${host.ipv4}:${port}/?[1-20]'`;
        await eventually("it answers", 10_000, () => host.sh(curl));
        expect(new Set((await host.sh(curl)).match(/^\w+/gm))).to.eql(new Set([own]));
      }
    }
  });

  it("are not the way in for the clients outside that net why imitates", () => {
    for (const target of ["http://cache.test", "node3:8090", "node4:8090"]) {
      const output = outputOf(`net why --timeout 60s outside ${target}`);
      expect(output, output).to.contain("if its packets get as far as");
    }
    at("service rm cache");
  });

  it("are stations of net why, which blames a tunnel that carries nothing", async () => {
    expect(at("net why on-node3 on-node4:7")).to.match(
      /in WireGuard to the relay node\d.*relayed in WireGuard to node4/s,
    );
    await drop(homeB.home, "forward", "udp dport 4793");
    expect(outputOf("net why on-node3 on-node4:7")).to.match(/tunnel from node4 to the relay node\d carries nothing/);
    await untilStatus(/node4 has lost its tunnel to/);
    await heal(homeB.home);
    await relay();
  });

  it("name a relay that forwards nothing", async () => {
    for (const server of [first, second]) await drop(on(server), "forward", "iifname tswg0 oifname tswg0");
    await untilStatus(/The relay node\d connects no nodes/);
    expect(outputOf("net doctor")).to.contain('iifname "tswg0" accept');
    for (const server of [first, second]) await heal(on(server));
  });

  it("show nothing outside, also while agents restart and links are down or deleted", async () => {
    const file = join(cluster.layout.dir, "capture");
    const [program, ...args] = routerOf(cluster).enter("tcpdump", "-ibr0", "--immediate-mode", "-Zroot", `-w${file}`);
    const tcpdump = spawn(program, args);
    using _ = { [Symbol.dispose]: () => tcpdump.kill() };
    await once(tcpdump.stderr, "data");
    using echoes = startEchoes(cluster, "node2", "node3");
    for (const [host, damage] of [
      [second, "set tswg0 down"],
      [homeA, "del tswg0"],
    ]) {
      await killAgent(host);
      await echoes.continues();
      await host.sh(`ip link ${damage}`);
      await sleep(1_000);
      await cluster.startAgent(host.name);
      await echoes.continues();
      await host.sh("ip link del tswg0");
      await echoes.continues();
    }
    tcpdump.kill();
    await once(tcpdump, "close");
    const captured = (filter) => runAt(routerOf(cluster), "tcpdump", "-Zroot", "-nc9", `-r${file}`, filter);
    expect(await captured("udp port 4793 and greater 1400")).not.to.equal("");
    expect(await captured("udp port 4789 or net 198.18.0.0/16")).to.equal("");
    expect(readFileSync(file).includes(MARKER)).to.equal(false);
  });

  it("keep relaying after a flush while the agents are stopped", async () => {
    using echoes = startEchoes(cluster, "node3", "node4");
    for (const server of [first, second]) {
      await killAgent(server);
      await server.sh("nft flush ruleset");
    }
    await echoes.continues();
    for (const { name } of [first, second]) await cluster.startAgent(name);
    await relay();
  });

  it("get a wrong key and a removed peer repaired by the doctor", async () => {
    await homeA.sh("wg genkey | wg set tswg0 private-key /dev/stdin peer $(wg show tswg0 peers | head -1) remove");
    expect(outputOf("net doctor --repair --node node3")).to.match(/wireguard.*tswg0.*repaired/s);
    await relay();
  });

  it("keep connections and tasks when a home gets another address, or is away for 20 s", async () => {
    const before = containers();
    using echoes = startEchoes(cluster, "node3", "node4");
    await echoes.continues();
    await changePublicAddress(homeB, 222);
    await echoes.continues();
    cluster.setLink("node3", false);
    await sleep(20_000);
    cluster.setLink("node3", true);
    await echoes.continues();
    await relay();
    expect(paths().find(({ From, To }) => From + To === "node1node4").Endpoint).to.match(/^192.0.2.222:/);
    expect(containers()).to.eql(before);
  });

  it("keep connections when the relay is lost", async () => {
    using echoes = startEchoes(cluster, "node3", "node4");
    await echoes.continues();
    const lost = (await relay()) === "relay node1" ? first : second;
    await drop(on(lost), "input", "udp dport 4793");
    await echoes.continues();
    await heal(on(lost));
    expect(await relay()).not.to.contain(lost.name);
  });

  it("keep connections when the relay is lost together with the only manager", async () => {
    using echoes = startEchoes(cluster, "node3", "node4");
    await echoes.continues();
    const lost = (await relay()) === "relay node1" ? first : second;
    const manager = cluster.managerPid("node1");
    process.kill(manager, "SIGSTOP");
    await drop(on(lost), "input", "udp dport 4793");
    await echoes.continues().finally(() => process.kill(manager, "SIGCONT"));
    await heal(on(lost));
    await relay();
  });

  it("undo a site or public address at which a node does not answer", async () => {
    for (const flag of ["--site=a", "--public-addr=192.0.2.222"]) {
      expect(refused(cluster, "node1", "node", "update", flag, "node4")).to.match(/node4 gets no answer from node3/);
      expect(await relay()).to.match(/^relay/);
    }
    expect(JSON.parse(at("node inspect node4"))[0].spec.site).to.equal("b");
  });

  it("return after a reboot without managers", async () => {
    await killAgent(first);
    await cluster.kill("node3");
    await cluster.startAgent("node3");
    await eventually("node2 answers in the tunnel", 15_000, () =>
      homeA.sh("for i in 1 2 3; do ping -c1 -W1 198.18.192.$i; done"),
    );
    await cluster.startAgent("node1");
    await relay();
  });

  it("carry nothing for a removed node, even if it keeps its link", async () => {
    const ping = () => homeB.sh("for i in 1 2 3; do ping -c1 -W1 198.18.192.$i || true; done");
    await killAgent(homeB);
    expect(await ping()).to.contain("1 received");
    at("node rm --force node4");
    await eventually("no node answers", 10_000, async () => !(await ping()).includes("1 received"));
  });

  it("leave nothing behind when the last one ends", async () => {
    tsctl(homeA, "cluster", "leave");
    at("node rm node3");
    using echoes = startEchoes(cluster, "node1", "node2");
    await echoes.continues();
    for (const name of ["node1", "node2"]) at(`node update --no-tunnel ${name}`);
    for (const host of [first, second, homeA])
      await eventually("the host is clean", 10_000, async () =>
        expect(await host.sh("ip link; ip rule; nft list ruleset")).not.to.match(/tswg|198\.18\./),
      );
    await echoes.continues();
  });
});
