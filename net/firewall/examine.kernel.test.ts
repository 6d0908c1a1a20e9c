// A host with a bridge, the ingress network and published ports, and a gateway that counts what leaves the host.
import { expect } from "chai";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { examineFirewalls, type FirewallFinding } from "#net/firewall/examine.ts";
import { runNft } from "#net/kernel/nft.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, bridgeNetwork, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

const [NODE, PEER] = ["192.0.2.1", "192.0.2.2"];
const member = (n: number, vtep: string) => ({
  ipv4: `10.1.0.20${n}`,
  ipv6: `fd00:1::20${n}`,
  mac: deriveMac(vtep),
  vtep,
});
const ingress = { ...overlayNetwork(1), mesh: { self: member(0, NODE), others: [member(1, PEER)] } };
const bridge = { ...bridgeNetwork(1), options: { "com.docker.network.bridge.name": "custom0" } };
const backends = [{ ipv4: "10.1.0.2", ipv6: "fd00:1::2" }];
const DESIRED: HostNetworks = {
  node: { vtep: NODE, dataPathPort: 4789, managers: [{ address: NODE, port: 2377 }] },
  networks: [ingress, bridge],
  containers: [container("t2", attach(ingress, 2)), container("b9", attach(bridge, 9))],
  remotes: [remote(ingress, 3, PEER)],
  published: (["tcp", "udp"] as const).map((protocol) => ({ protocol, port: 8080, hostIp: "", target: 80, backends })),
};

const OUT = "accept packets of containers";
const IN = "accept connections to published ports";
const OVERLAY = "accept packets of overlays (UDP port 4789)";
const MANAGER = "accept connections of nodes to the manager (TCP port 2377)";

describe("the test of other firewalls", () => {
  let host: ScratchHost;
  let gateway: ScratchNetns;
  let reconciler: PatientReconciler;
  const sh = (script: string): string => host.netns.exec("sh", "-ec", script);
  const nft = (chains: string): void => runNft(host.netns.path, `table inet other { ${chains}; }`);
  const chain = (hook: string, rules: string, priority = 0): string =>
    `chain ${hook} { type filter hook ${hook} priority ${priority}; ${rules}; }`;
  const examine = (): FirewallFinding[] => examineFirewalls(host.netns.path, DESIRED, true);
  const problems = (): FirewallFinding[] => examine().filter(({ isNotice }) => !isNotice);
  const expected = (findings: readonly FirewallFinding[]): string[] => [
    ...new Set(findings.map((each) => each.expected)),
  ];
  /** Runs the last command of each remedy, as it is printed. */
  const repair = (findings: readonly FirewallFinding[]): void => {
    for (const command of new Set(findings.map(({ action }) => action.split("`").at(-2)!))) sh(command);
  };

  before(() => {
    host = scratchHost();
    gateway = scratchNetns();
    sh(`ip link set lo up; ip link add uplink type veth peer eth0 netns ${gateway.name}; ip link set uplink up
      ip -n ${gateway.name} link set eth0 up
      ip address add ${NODE}/24 dev uplink; ip address add 2001:db8::1/64 dev uplink nodad
      ip route add default via ${PEER}; ip route add default via 2001:db8::2
      mac=$(ip -n ${gateway.name} -br link show eth0 | awk '{print $3}')
      for address in ${PEER} 2001:db8::2; do ip neighbour add $address lladdr $mac dev uplink; done
      sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv4.icmp_ratelimit=0 net.ipv6.icmp.ratelimit=0`);
    runNft(
      gateway.path,
      `table netdev seen { counter left {}; chain arriving { type filter hook ingress device eth0 priority 0;
        meta l4proto { tcp, udp, esp, icmp } counter name left; icmpv6 type 1-129 counter name left; }; }`,
    );
    reconciler = new PatientReconciler(host.place);
    expect(reconciler.apply(DESIRED).errors).to.deep.equal([]);
  });
  afterEach(() => {
    runNft(host.netns.path, "add table inet other; delete table inet other");
    expect(gateway.exec("nft", "list", "counters"), "packets that left the host").to.include("packets 0 ");
    expect(sh("nft list tables; cat /proc/net/nf_conntrack")).not.to.match(/tswarm-probe|61473/);
  });
  after(() => {
    reconciler.teardown();
    reconciler.close();
    host.remove();
    gateway.remove();
  });

  it("reports nothing if the rules let everything pass", () => {
    expect(examine()).to.deep.equal([]);
    nft(
      chain(
        "forward",
        'policy drop; iifname { "custom0", "uplink" } accept; ip saddr != 0.0.0.0 accept; meta nfproto ipv6 accept',
      ),
    );
    expect(examine()).to.deep.equal([]);
  });

  it("passes rules against floods that demand a usual segment size", () => {
    nft(chain("prerouting", "tcp option maxseg size 536-65535 accept; tcp flags syn drop", -150));
    expect(examine()).to.deep.equal([]);
  });

  it("finds last rules that reject, whose answers don't leave the host either", () => {
    const reject = "meta l4proto tcp reject with tcp reset; reject";
    nft(`${chain("forward", reject, 10)}; ${chain("input", reject, 10)}`);
    const found = problems();
    expect(expected(found)).to.have.members([OUT, IN, OVERLAY, MANAGER]);
    expect(found[0]!.object).to.equal("chain forward of table inet other");
    repair(found);
    expect(problems()).to.deep.equal([]);
  });

  it("finds closed published ports beside a rule that names our links", () => {
    nft(chain("forward", 'policy drop; iifname "ts*" accept; iifname "custom0" accept'));
    expect(problems().map((each) => [each.expected, each.found])).to.deep.equal([[IN, "policy drop"]]);
  });

  it("finds a rule that keeps only containers from their node", () => {
    nft(chain("input", 'iifname != "uplink" drop'));
    const found = problems();
    expect(expected(found)).to.deep.equal(["accept pings of containers to this node"]);
    repair(found);
    expect(examine()).to.deep.equal([]);
  });

  it("gives notice of published ports that input rules don't close, and of those that are restricted", () => {
    nft(chain("input", "th dport 8080 drop"));
    const summary = () => examine().map(({ isNotice, object, found }) => [isNotice, object, found.split(/,| by/)[0]]);
    expect(summary()).to.deep.equal([
      [true, "port 8080/tcp", "open"],
      [true, "port 8080/udp", "open"],
    ]);
    expect(examineFirewalls(host.netns.path, DESIRED, false)).to.deep.equal([]);
    nft(chain("prerouting", "fib daddr type local th dport 8080 drop", -150));
    expect(summary()).to.deep.equal([
      [true, "port 8080/tcp", "closed for 203.0.113.113"],
      [true, "port 8080/udp", "closed for 203.0.113.113"],
    ]);
  });

  it("accepts rules that admit only the nodes, by their link and subnet", () => {
    const nodes = 'iifname "uplink" ip saddr 192.0.2.0/24 th dport { 2377, 4789 } accept';
    nft(chain("input", `policy drop; ${nodes}`));
    expect(problems()).to.deep.equal([]);
  });

  it("tests the port of overlays before a host has any", () => {
    const node = { ...DESIRED.node, managers: [], otherVteps: [PEER] };
    const empty = { node, networks: [], containers: [], remotes: [], published: [] };
    nft(chain("input", "policy drop"));
    const found = examineFirewalls(host.netns.path, empty, false);
    expect(expected(found)).to.deep.equal([OVERLAY]);
    repair(found);
    expect(examineFirewalls(host.netns.path, empty, false)).to.deep.equal([]);
  });

  it("names Docker, ufw and Tailscale", () => {
    const objects = (): string[] => [...new Set(problems().map(({ object }) => object))];
    sh("iptables-nft -P FORWARD DROP; iptables-nft -N DOCKER-USER");
    expect(objects()).to.deep.equal(["chain FORWARD of table ip filter (Docker)"]);
    sh("iptables-nft -N ufw-user-input");
    expect(objects()).to.deep.equal(["chain FORWARD of table ip filter (ufw)"]);
    expect(problems()[0]!.action).to.match(/tswarm-firewall add --link custom0`$/);
    sh("iptables-nft -N ts-forward; iptables-nft -A ts-forward -j DROP; iptables-nft -A FORWARD -j ts-forward");
    expect(objects()).to.deep.equal(["chain ts-forward of table ip filter (Tailscale)"]);
    repair(problems());
    expect(problems()).to.deep.equal([]);
    sh("nft delete table ip filter");
  });

  it("finds the policies of iptables-legacy", () => {
    sh("iptables-legacy -P FORWARD DROP; iptables-legacy -P INPUT DROP; ip6tables-legacy -P FORWARD DROP");
    const found = problems();
    expect(expected(found)).to.have.members([OUT, IN, OVERLAY, MANAGER]);
    expect([...new Set(found.map(({ object }) => object))]).to.have.members([
      "chain FORWARD of iptables-legacy",
      "chain FORWARD of ip6tables-legacy",
      "chain INPUT of iptables-legacy",
    ]);
    repair(found);
    expect(problems()).to.deep.equal([]);
    sh("iptables-legacy -P INPUT ACCEPT");
  });
});
