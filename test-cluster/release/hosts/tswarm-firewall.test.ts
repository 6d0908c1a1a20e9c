// bin/tswarm-firewall with the real firewalls. No agent runs: a namespace behind the link ts0 stands for a container, and
// one behind "lan" for another machine.
import { resolve } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { type Host, hostOf, makeFilesPrivate } from "#test-cluster/release/hosts/host.ts";
import { startDockerd, startFirewalld, startUfw } from "#test-cluster/release/hosts/programs.ts";

const NAME = "tswfirewall";
const SCRIPT = resolve(import.meta.dirname, "../../../bin/tswarm-firewall");

const NEIGHBOURS = `n=0
for link in ts0 lan tsm0123456789ab; do
  n=$((n + 1))
  ip netns add $link
  ip link add $link type veth peer eth0 netns $link
  ip address add 198.18.$n.1/24 dev $link
  ip link set $link up
  ip -n $link address add 198.18.$n.2/24 dev eth0
  ip -n $link link set eth0 up
  ip -n $link route add default via 198.18.$n.1
done
sysctl -qw net.ipv4.ip_forward=1`;

/** Nothing listens, so a connection that arrives is refused. The firewalls drop it, or answer "host prohibited". */
const PATHS = {
  out: "ts0 198.18.2.2/80",
  in: "lan 198.18.1.2/80",
  manager: "lan 198.18.2.1/2377",
  otherPort: "lan 198.18.2.1/2378",
  containerToHost: "ts0 198.18.1.1/2378",
  throughHost: "tsm0123456789ab 198.18.2.2/80",
};
const NEEDED = ["out", "in", "manager"];

const openPaths = async (host: Host): Promise<string[]> => {
  const connect = 'LC_ALL=C ip netns exec "$1" timeout 2 bash --norc -c "</dev/tcp/$2" 2>&1 || true';
  const tries = Object.entries(PATHS).map(async ([name, path]) =>
    (await host.sh(connect, ...path.split(" "))).includes("refused") ? [name] : [],
  );
  return (await Promise.all(tries)).flat();
};

const firewall = (host: Host, ...args: string[]): Promise<string> =>
  host.sh('"$@" 2>&1 || echo "exit $?"', SCRIPT, ...args);

describe("tswarm-firewall", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 165, nodes: 8 });
  });
  after(() => cluster?.down());

  /** Adds the rules, runs `meanwhile`, and removes them. `state` is a script that prints the firewall's configuration. */
  const addAndRemove = async (host: Host, name: string, state: string, meanwhile: () => Promise<void>) => {
    await host.sh(NEIGHBOURS);
    const before = await host.sh(state);
    const openBefore = await openPaths(host);
    expect(openBefore).not.to.include("out");
    expect(await firewall(host, "status"))
      .to.include(`${name}: lacks`)
      .and.include("exit 1");
    expect(await firewall(host, "add"))
      .to.include(`${name}: added`)
      .and.not.include("exit");
    const trusted = name === "firewalld" ? ["containerToHost"] : [];
    expect(await openPaths(host)).to.have.members([...new Set([...NEEDED, ...trusted, ...openBefore])]);
    expect(await firewall(host, "add"))
      .to.include(`${name}: has`)
      .and.not.match(/added|exit/);
    await meanwhile();
    expect(await firewall(host, "remove"))
      .to.include(`${name}: removed`)
      .and.not.include("exit");
    expect(await host.sh(state)).to.equal(before);
    expect(await firewall(host, "update")).to.include("turned off");
  };

  it("ufw keeps the rules over a reload, and those of the administrator stay", async () => {
    const host = hostOf(cluster, "node1");
    await startUfw(host);
    await host.sh("ufw route deny out on tse+ log comment mine");
    await addAndRemove(host, "ufw", "ufw show added", async () => {
      await host.sh("ufw reload");
      expect(await openPaths(host)).to.deep.equal(NEEDED);
      const opened = async (...flags: string[]): Promise<string> => {
        await firewall(host, "update", ...flags);
        return (await host.sh("ufw show added")).match(/allow (\S+):4792\/udp/)![1]!;
      };
      expect(await opened()).to.equal("4790");
      expect(await opened("--trusted-network")).to.equal("4789");
      expect(await opened("--no-trusted-network")).to.equal("4790");
      await host.sh("sed -i /TRUSTED_NETWORK/d /etc/default/tswarm-firewall");
      expect(await opened(), "with the settings of 0.4.0").to.equal("4789");
      await firewall(host, "update", "--vpn");
      await firewall(host, "add", "--data-path-port", "4800", "--from", "198.18.9.0/24");
      expect(await host.sh("ufw show added"))
        .to.include("4800:4803")
        .and.include("allow 4805/udp")
        .and.not.match(/4789|4794/);
      expect(await firewall(host, "status")).to.include("ufw: has");
      expect(await openPaths(host)).to.deep.equal(["out", "in"]);
    });
  });

  it("firewalld keeps the rules over a reload, and the administrator's changes of the zone", async () => {
    const host = hostOf(cluster, "node2");
    await startFirewalld(host);
    await addAndRemove(host, "firewalld", "find /etc/firewalld -type f; firewall-cmd --get-policies", async () => {
      await host.sh("firewall-cmd --permanent --zone tswarm --set-target default");
      await firewall(host, "add", "--from", "198.18.2.0/24,2001:db8::/64", "--link", "custom0");
      expect(await openPaths(host)).to.deep.equal(NEEDED);
      await firewall(host, "add", "--from", "198.18.9.0/24");
      expect(await openPaths(host)).not.to.include("manager");
    });
  });

  it("firewalld keeps no policy if it notices the removed files before its reload", async () => {
    const host = hostOf(cluster, "node8");
    await startFirewalld(host);
    const state = "find /etc/firewalld -type f; firewall-cmd --get-policies";
    const before = await host.sh(state);
    await firewall(host, "add");
    // firewalld reads a changed file after 5 s.
    const slow = '#!/bin/sh\n[ "$1" != --reload ] || sleep 7\nexec /usr/bin/firewall-cmd "$@"\n';
    await host.sh('mkdir /run/slow; printf %s "$1" >/run/slow/firewall-cmd; chmod +x /run/slow/firewall-cmd', slow);
    expect(await host.sh('PATH=/run/slow:$PATH "$1" remove', SCRIPT)).to.include("firewalld: removed");
    await eventually("firewalld has noticed the removal of the service", 10_000, async () => {
      return !(await host.sh("firewall-cmd --permanent --get-services")).includes("tswarm");
    });
    expect(await host.sh(state)).to.equal(before);
  });

  it("Docker gets a jump in DOCKER-USER, after the rules of the administrator", async () => {
    const host = hostOf(cluster, "node3");
    await host.sh("sysctl -qw net.ipv4.ip_forward=0");
    await startDockerd(host);
    await host.sh("iptables -I DOCKER-USER -d 198.18.9.9 -j DROP");
    await addAndRemove(host, "Docker (iptables-nft)", "iptables -S; ip6tables -S", async () => {
      expect(await host.sh("iptables -S DOCKER-USER")).to.match(/DROP\n.*TSWARM-FORWARD\n.*RETURN\n$/);
    });
  });

  it("Docker gets the rules again after a reload of firewalld", async () => {
    const host = hostOf(cluster, "node7");
    await host.sh("sysctl -qw net.ipv4.ip_forward=0");
    await startFirewalld(host);
    await startDockerd(host);
    await host.sh(NEIGHBOURS);
    await firewall(host, "add");
    startInNode(host, [SCRIPT, "watch"], "watch.log");
    await host.sh("firewall-cmd --reload");
    await eventually("Docker and tswarm have their rules again", 20_000, () =>
      host.sh("iptables -C FORWARD -j DOCKER-USER && iptables -S DOCKER-USER | grep TSWARM-FORWARD"),
    );
    expect(await host.sh("iptables -S FORWARD")).to.include("-P FORWARD DROP");
    expect(await openPaths(host)).to.include.members(NEEDED);
  });

  it("iptables-legacy with policy drop gets the rules again after a reboot", async () => {
    const host = hostOf(cluster, "node4");
    await makeFilesPrivate(host);
    await host.sh("iptables-legacy -P FORWARD DROP; iptables-legacy -P INPUT DROP");
    await addAndRemove(host, "iptables-legacy", "iptables-legacy -S", async () => {
      await firewall(host, "add", "--data-path-port=65534");
      await host.sh("iptables-legacy -F; iptables-legacy -X");
      await firewall(host, "update");
      expect(await openPaths(host)).to.deep.equal(NEEDED);
      const ports = (await host.sh("iptables-legacy -S")).match(/(?<=udp --dport )\d+/g);
      expect(ports).to.deep.equal(["65535", "1", "2"]);
    });
  });

  it("iptables gets the rules before a last rule that rejects", async () => {
    const host = hostOf(cluster, "node5");
    await makeFilesPrivate(host);
    await host.sh(`iptables -N refuse; iptables -A refuse -j REJECT --reject-with icmp-host-prohibited
      iptables -A INPUT -p tcp --dport 22 -j ACCEPT; iptables -A INPUT -m conntrack --ctstate NEW -j refuse
      iptables -A FORWARD -m comment --comment "the last one" -j REJECT --reject-with icmp-host-prohibited`);
    await addAndRemove(host, "iptables-nft", "iptables -S", async () => {});
  });

  it("changes nothing without a firewall, or after bad input", async () => {
    const host = hostOf(cluster, "node6");
    await makeFilesPrivate(host);
    for (const [flag, value] of [
      ["--data-path-port", "65536"],
      ["--manager-port", "1\n2"],
      ["--from", "192.0.2.256"],
      ["--from", "1::2::3"],
      ["--from", ""],
      ["--link", "a b"],
      ["--link", "eth+"],
    ] as const)
      expect(await firewall(host, "add", flag, value), value)
        .to.include(`${flag}: "`)
        .and.include("exit 2");
    await host.sh("test ! -e /etc/default/tswarm-firewall");
    expect(await firewall(host, "add")).to.equal("Found no firewall that needs rules for tswarm.\n");
    expect(await host.sh("nft list ruleset; cat /proc/net/ip_tables_names")).to.equal("");
  });
});
