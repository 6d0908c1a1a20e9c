// Situations from public bug reports of other programs: firewalls, connection tracking, and NAT rules of others.

import { expect } from "chai";
import { reloadTableOfManual } from "#test-cluster/release/hosts/profiles.ts";
import {
  BRIDGED,
  expectEchoes,
  INTERNET,
  NODE,
  ON_NODE,
  type Place,
  PORTS,
  SERVER_PORT,
  Site,
  sh,
} from "#test-cluster/release/hosts/reported-site.ts";

describe("reports about firewalls and connection tracking", () => {
  let site: Site;
  beforeEach(() => {
    site = new Site();
  });
  afterEach(() => site.remove());

  /**
   * Moves the next two data segments of each connection that a place sends out of the window. Their sequence numbers are
   * 2^31 apart, so one of them is ahead of it. TCP then repeats the data.
   */
  const sendOutOfWindow = (place: Place): void => {
    const flow = "ip daddr . tcp sport . tcp dport";
    const once = (name: string, sequence: number): string =>
      `tcp flags & psh != 0 ${flow} != @${name} add @${name} { ${flow} } tcp sequence set ${sequence} accept`;
    const set = (name: string): string => `set ${name} { typeof ${flow}; flags dynamic; }`;
    sh(
      place,
      `nft 'table ip stray { ${set("one")}; ${set("two")}
        chain output { type filter hook output priority -400; ${once("one", 2 ** 30)}; ${once("two", 3 * 2 ** 30)}; }
      }'`,
    );
  };

  // moby/libnetwork#1090, kubernetes/kubernetes#117924: conntrack does not translate a segment outside the window. It
  // reaches the host itself, which resets the connection.
  it("keeps connections when segments from outside are out of the window", async () => {
    site.start();
    const connections = await site.connectAll();
    sendOutOfWindow(site.internet);
    await expectEchoes(connections);
    expect(sh(site.node, "conntrack -S")).to.match(/invalid=[1-9]/);
  });

  // kubernetes/kubernetes#74839: the same for a service's address. The client gets the segment from the backend's own address.
  for (const sender of ["peer", "client"])
    it(`keeps connections to a virtual IP when segments of the ${sender} are out of the window`, async () => {
      site.start();
      const connections = await site.connectAll();
      sendOutOfWindow(site.container(sender));
      await expectEchoes(connections);
      expect(sh(site.container("client"), "conntrack -S")).to.match(/invalid=[1-9]/);
    });

  // moby/moby#18630: invalid segments leave the host with the container's address, and providers take that for spoofing.
  it("lets no segment leave with a container's address", async () => {
    site.start();
    sh(site.router, `iptables -t raw -A PREROUTING -i lan ! -s 192.0.2.0/24 -j DROP`);
    const connections = await site.connectAll();
    for (const name of ["neighbour", "client", "bridged", "near", "far"]) sendOutOfWindow(site.container(name));
    await expectEchoes(connections);
    expect(sh(site.router, "iptables-save -c -t raw")).to.contain("[0:0] -A PREROUTING");
  });

  // moby/moby#16720: operators empty the conntrack table as a remedy for stale flows.
  it("keeps connections when the conntrack table is emptied", async () => {
    site.start();
    const connections = await site.connectAll();
    await expectEchoes(connections);
    sh(site.node, "conntrack -F");
    await expectEchoes(connections);
    await site.expectAllPaths();
  });

  // moby/moby#8795, moby/moby#53384: a client that sent datagrams before the port was published never reaches it.
  it("translates UDP flows that are older than the published port", async () => {
    site.start({ ...ON_NODE, published: [] });
    const answers = Object.values(PORTS).map((port) => site.flow(site.internet, NODE, port)());
    await site.check(site.internet, NODE);
    expect(sh(site.node, "conntrack -L -p udp")).to.contain(`dport=${PORTS.far} [UNREPLIED]`);
    site.apply(ON_NODE);
    expect(await Promise.all(answers)).to.deep.equal([INTERNET, INTERNET, INTERNET]);
  });

  // moby/moby#12294: containers lose their network when the iptables service restarts.
  it("keeps connections when iptables-restore replaces all tables", async () => {
    site.start();
    const connections = await site.connectAll();
    const tables = ["raw", "mangle", "nat", "filter"].map((table) => `*${table}\\nCOMMIT\\n`).join("");
    sh(site.node, `for kind in nft legacy; do printf '${tables}' | iptables-$kind-restore; done`);
    await expectEchoes(connections);
    await site.expectAllPaths();
  });

  // ipr-cnrs/nftables#70: a reload of nftables replaces the rules for containers. Here the file was saved from the kernel, so
  // it has an outdated copy of our tables, which nft must be able to read.
  it("replaces its outdated rules from a saved ruleset", async () => {
    const published = ON_NODE.published.map((port) => ({ ...port, backends: [] }));
    sh(site.node, `ip rule add from ${NODE} lookup main`);
    site.start({ ...ON_NODE, published });
    const saved = sh(site.node, "nft list ruleset");
    site.apply(ON_NODE);
    for (const place of site.innerNamespaces()) sh(place, "(echo flush ruleset; nft list ruleset) | nft --check -f -");
    sh(site.node, `nft -f - <<'END'\nflush ruleset\n${saved}\nEND`);
    await site.nextRepair();
    await site.expectAllPaths();
  });

  const reloadWithTableOfManual = (): string =>
    sh(site.node, `nft -f - <<'END'\nflush ruleset\n${reloadTableOfManual()}\nEND`);

  // Without that table, the node takes the answers to its containers for its own, and resets them.
  it("keeps busy connections over reloads of a file that has the table of the manual", async () => {
    site.start();
    const connections = await site.connectAll();
    for (let reload = 0; reload < 3; reload++) {
      let isRepaired = false;
      // The servers are in this process, so they answer after the reload.
      const answers = expectEchoes(connections);
      reloadWithTableOfManual();
      const repair = site.nextRepair().finally(() => (isRepaired = true));
      await answers;
      while (!isRepaired) await expectEchoes(connections);
      await repair;
    }
    await site.expectAllPaths();
  });

  // Without our marks, packets for the ingress network take the default route. The kernel forgets a masqueraded connection whose
  // link changes.
  it("keeps connections whose clients send between such a reload and its repair", async () => {
    site.start();
    const connections = await site.connectAll();
    // A forgotten connection is translated again, and could get its backend by chance.
    site.apply({ ...ON_NODE, published: ON_NODE.published.map((port) => ({ ...port, backends: [] })) });
    reloadWithTableOfManual();
    const answers = expectEchoes(connections);
    // This delays the repair until the clients have repeated their segments.
    sh(site.node, "sleep 1");
    await Promise.all([site.nextRepair(), answers]);
    await expectEchoes(connections);
  });

  // NixOS/nixpkgs#110197: the firewall checks the reverse path in the table mangle.
  it("passes a reverse path filter of iptables", async () => {
    for (const program of ["iptables", "ip6tables"])
      sh(site.node, `${program} -t mangle -A PREROUTING -m rpfilter --validmark --invert -j DROP`);
    site.start();
    await site.expectAllPaths();
  });

  // rkt/rkt#1931: the filter comes before conntrack, and ignores marks.
  for (const [name, script] of Object.entries({
    "iptables' table raw":
      "for program in iptables ip6tables; do $program -t raw -A PREROUTING -m rpfilter --invert -j DROP; done",
    nftables: `nft 'table inet theirs {
      chain early { type filter hook prerouting priority -300; fib saddr . iif oif missing drop; }
      chain late { type filter hook prerouting priority 10; fib saddr . iif oif missing drop; }
    }'`,
  }))
    it(`passes a reverse path filter without marks in ${name}`, async () => {
      sh(site.node, script);
      site.start();
      await site.expectAllPaths();
    });

  // moby/moby#53723: with br_netfilter, such a connection never leaves the bridge.
  for (const bridgeNetfilter of [1, 0])
    it(`opens only the published ports of neighbours without icc, with bridge-nf-call-iptables=${bridgeNetfilter}`, async () => {
      const options = { "com.docker.network.bridge.enable_icc": "false" };
      const networks = ON_NODE.networks.map((each) => (each.driver === "bridge" ? { ...each, options } : each));
      sh(site.node, `sysctl -qw net.bridge.bridge-nf-call-iptables=${bridgeNetfilter}`);
      site.start({ ...ON_NODE, networks });
      const [bridged, neighbour] = [site.container("bridged"), site.container("neighbour")];
      for (const from of [site.internet, neighbour, bridged]) await site.check(from, NODE, PORTS.bridged);

      // The containers know each other's MACs, so the test does not depend on ARP. Each counts what arrives from the other.
      const ends = [
        [bridged, neighbour, "172.20.1.3"],
        [neighbour, bridged, BRIDGED],
      ] as const;
      for (const [own, other, address] of ends) {
        const mac = JSON.parse(sh(other, "ip -j link show eth0"))[0].address;
        const count = `chain in { type filter hook ingress device eth0 priority 0; ether saddr ${mac} ip saddr ${address} counter; }`;
        sh(own, `ip neigh replace ${address} lladdr ${mac} dev eth0; nft 'table netdev count { ${count}; }'`);
      }
      const expectIsolated = (): void => {
        for (const [own, , address] of ends)
          sh(
            own,
            `for to in ${address} 172.20.1.255; do bash -c "echo >/dev/udp/$to/${SERVER_PORT}" || ping -bc1 -W0.1 $to || true; done`,
          );
        for (const [own] of ends) expect(sh(own, "nft list table netdev count")).to.include("packets 0 ");
      };
      expectIsolated();
      if (bridgeNetfilter === 1) {
        sh(site.node, "iptables -t mangle -A PREROUTING -j MARK --set-mark 0xffff");
        expectIsolated();
      }
      site.apply({ ...ON_NODE, networks, published: [] });
      expectIsolated();
    });

  // tailscale/tailscale#4917: another program's rules clear the marks of packets.
  it("works when others overwrite the marks of packets and connections", async () => {
    for (const chain of ["PREROUTING", "OUTPUT", "POSTROUTING"])
      sh(
        site.node,
        `iptables -t mangle -A ${chain} -j MARK --set-mark 2; iptables -t mangle -A ${chain} -j CONNMARK --save-mark`,
      );
    site.start();
    await site.expectAllPaths();
  });

  // moby/moby#12946: the operator maps a second address to a container, which then can't reach that address itself.
  it("lets the operator's own rule translate an address to a container", async () => {
    sh(
      site.node,
      `ip addr add 192.0.2.50/24 dev eth0; iptables -t nat -A PREROUTING -d 192.0.2.50 -j DNAT --to ${BRIDGED}`,
    );
    site.start();
    await site.check(site.internet, "192.0.2.50", SERVER_PORT, INTERNET);
    await site.check(site.container("bridged"), "192.0.2.50");
  });

  // moby/moby#23669, cantabular/hanoverd#28: a published port also catches connections to that port of other machines.
  it("leaves connections to the same port of other machines alone", async () => {
    site.start();
    site.serve(site.internet, PORTS.near);
    sh(site.internet, `iptables -A INPUT -p tcp --syn --dport ${PORTS.near}`);
    for (const from of [site.node, site.container("bridged"), site.container("client")])
      await site.check(from, INTERNET, PORTS.near, NODE);
    expect(sh(site.internet, "iptables-save -c")).to.match(/\[[3-9]:\d+\] -A INPUT/);
  });

  // kubernetes/kubernetes#111682, kubernetes/kubernetes#139276: answers are lost if a connection's source port is a published one.
  it("answers connections whose source port is a published port", async () => {
    site.start();
    for (const [name, port] of [
      ["neighbour", PORTS.bridged],
      ["client", PORTS.far],
    ] as const) {
      sh(site.container(name), `sysctl -qw net.ipv4.ip_local_port_range="${port} ${port}"`);
      await site.check(site.container(name), INTERNET);
      expect(sh(site.internet, "ss -Htn")).to.contain(`${NODE}:${port}`);
    }
    sh(site.node, `sysctl -qw net.ipv4.ip_local_port_range="${PORTS.bridged} ${PORTS.far + 1}"`);
    await site.check(site.node, INTERNET);
  });
});
