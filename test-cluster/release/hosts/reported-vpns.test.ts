// Situations from public bug reports of other programs: VPNs, small MTUs, and routes that change.

import { expect } from "chai";
import { hostRoutes } from "#net/kernel/host-routes.ts";
import {
  expectEchoes,
  IN_VPN,
  INTERNET,
  NODE,
  OTHER,
  PORTS,
  ROUTER,
  Site,
  sh,
  VPN_GATEWAY,
} from "#test-cluster/release/hosts/reported-site.ts";

describe("reports about VPNs and routes", () => {
  let site: Site;
  beforeEach(() => {
    site = new Site();
  });
  afterEach(() => site.remove());

  /** The usual way to keep a host's own servers reachable beside a full tunnel. */
  const ANSWER_DIRECTLY = `ip rule add from ${NODE} lookup main`;

  // The rules and marks with which wg-quick takes all traffic.
  const WG_QUICK = `
    ip route add default via ${VPN_GATEWAY} table 51820
    ip rule add not fwmark 51820 table 51820; ip rule add table main suppress_prefixlength 0
    sysctl -qw net.ipv4.conf.all.src_valid_mark=1
    nft 'table ip wg-quick-vpn0 {
      chain preraw { type filter hook prerouting priority -300; iifname != "vpn0" ip daddr ${IN_VPN} fib saddr type != local drop; }
      chain premangle { type filter hook prerouting priority -150; meta l4proto udp meta mark set ct mark; }
      chain postmangle { type filter hook postrouting priority -150; meta l4proto udp meta mark 51820 ct mark set meta mark; }
    }'`;

  // SagerNet/sing-tun#42: published ports stop answering when a tunnel takes the default route.
  it("works beside a full tunnel", async () => {
    site.addVpn();
    sh(site.node, `${WG_QUICK}; ${ANSWER_DIRECTLY}`);
    site.start();
    await site.expectAllPaths(IN_VPN);
  });

  it("works beside a full tunnel that comes up later", async () => {
    site.start();
    site.addVpn();
    sh(site.node, `${WG_QUICK}; ${ANSWER_DIRECTLY}`);
    await site.nextRepair();
    await site.expectAllPaths(IN_VPN);
  });

  // tailscale/tailscale#13367: an exit node's table comes before the main one, and takes the answers for containers too.
  it("works beside an exit node that hides the main table", async () => {
    site.start();
    site.addVpn(1280);
    sh(
      site.node,
      `ip route add default via ${VPN_GATEWAY} table 52; ip route add throw 127.0.0.0/8 table 52
      ip rule add priority 5210 fwmark 0x80000/0xff0000 lookup main; ip rule add priority 5270 lookup 52
      ${ANSWER_DIRECTLY} priority 5000`,
    );
    await site.nextRepair();
    await site.expectAllPaths(IN_VPN);
  });

  // tailscale/tailscale#12434: a peer advertises a subnet that overlaps with a bridge, and its published ports time out.
  it("serves a bridge whose subnet a VPN's table has too", async () => {
    site.addVpn();
    sh(site.internet, "ip addr add 172.20.1.77/32 dev eth0");
    sh(site.router, `ip route add 172.20.1.0/24 via ${INTERNET}`);
    sh(site.node, `ip route add 172.20.1.0/24 via ${VPN_GATEWAY} table 52; ip rule add priority 5270 lookup 52`);
    site.start();
    await site.check(site.internet, NODE, PORTS.bridged);
    await site.check(site.container("neighbour"), INTERNET);
    expect((await site.connect(site.node, "172.20.1.77")).source, "the node's own way").to.equal(IN_VPN);
  });

  // docker/for-linux#418: OpenVPN covers all addresses with two routes, and no subnet seems free.
  it("works beside routes for both halves of all addresses", async () => {
    site.addVpn();
    sh(site.node, `ip route add 0.0.0.0/1 via ${VPN_GATEWAY}; ip route add 128.0.0.0/1 via ${VPN_GATEWAY}`);
    sh(site.node, `ip route add 10.0.0.0/8 via ${VPN_GATEWAY}`);
    const avoided = hostRoutes(site.node.path, () => false);
    expect(avoided, "what new networks avoid").to.have.members([
      "10.0.0.0/8",
      "10.8.0.0/24",
      "192.0.2.0/24",
      "2001:db8::/64",
    ]);
    sh(site.node, `ip route add default via ${ROUTER} table 100; ip rule add from ${NODE} lookup 100`);
    site.start();
    await site.expectAllPaths(IN_VPN);
  });

  // moby/moby#13475: downloads in containers hang, because the server never learns of the tunnel's MTU.
  it("downloads through a tunnel with a small MTU whose ICMP errors are lost", async () => {
    site.start();
    site.addVpn(1380);
    sh(site.router, "iptables -A OUTPUT -p icmp --icmp-type fragmentation-needed -j DROP");
    sh(site.node, `ip route add ${INTERNET} via ${VPN_GATEWAY}`);
    for (const from of [site.node, site.container("bridged"), site.container("client")])
      await site.check(from, INTERNET);
  });

  // moby/libnetwork#2661, tailscale/tailscale#18372: overlays between nodes in a VPN pass only small packets.
  for (const mtu of [1350, 1280])
    it(`works between nodes whose links have the MTU ${mtu}`, async () => {
      for (const host of [site.node, site.other]) sh(host, `ip link set eth0 mtu ${mtu}`);
      sh(site.router, `ip link set lan1 mtu ${mtu}; ip link set lan2 mtu ${mtu}`);
      site.start();
      await site.expectAllPaths();
    });

  // moby/moby#26473: published ports lose segments after the MTU of the host's link is lowered.
  it("keeps connections when the MTU of the nodes is lowered", async () => {
    site.start();
    const connections = await site.connectAll();
    for (const host of [site.node, site.other]) sh(host, "ip link set eth0 mtu 1420");
    sh(site.router, "ip link set lan1 mtu 1420; ip link set lan2 mtu 1420");
    await site.nextRepair();
    await site.expectAllPaths();
    await expectEchoes(connections);
  });

  // flant/netgwm#4: UDP flows keep the source address of the former uplink.
  // ThisSeanZhang/landscape#214: they also keep an address that the uplink has lost.
  it("moves UDP flows to a new default route, and to a new address", async () => {
    site.start();
    site.addVpn();
    const flows = ["bridged", "client"].map((name) => site.flow(site.container(name), INTERNET));
    const sources = (): Promise<string[]> => Promise.all(flows.map((ask) => ask()));
    expect(await sources()).to.deep.equal([NODE, NODE]);
    sh(site.node, `ip route replace default via ${VPN_GATEWAY}`);
    expect(await sources()).to.deep.equal([IN_VPN, IN_VPN]);
    sh(site.node, `ip -4 addr flush vpn0; ip addr add 10.8.0.3/24 dev vpn0; ip route add default via ${VPN_GATEWAY}`);
    expect(await sources()).to.deep.equal(["10.8.0.3", "10.8.0.3"]);
  });

  // flannel-io/flannel#877: the overlay stays down after the node's link was deleted and created again.
  it("keeps connections when the uplink is created again", async () => {
    site.start();
    await site.expectAllPaths();
    const connections = await site.connectAll();
    const [{ address: mac }] = site.node.ip("link", "show", "eth0");
    sh(site.node, "ip link del eth0");
    await site.nextRepair();
    site.plugIn(site.node, 1);
    sh(site.node, `ip link set eth0 address ${mac}`);
    await site.expectAllPaths();
    // The kernel forgets the masqueraded connections of a link that goes down.
    await expectEchoes(new Map([...connections].filter(([name]) => !name.endsWith("to internet"))));
  });

  // systemd/systemd#19106, aws/amazon-vpc-cni-k8s#1600: systemd-networkd deletes routing rules that it does not know.
  it("restores its routing rules and routes", async () => {
    site.start();
    const connections = await site.connectAll();
    sh(site.node, "for v in -4 -6; do ip $v rule flush protocol 144; ip $v route flush table all protocol 144; done");
    await site.nextRepair();
    await site.expectAllPaths();
    await expectEchoes(connections);
  });

  // sapcc/kubernikus#65: the router between two nodes of one segment answers their packets with ICMP redirects.
  it("works when the router redirects the nodes to each other", async () => {
    sh(site.node, `ip route add ${OTHER} via ${ROUTER}`);
    sh(site.other, `ip route add ${NODE} via ${ROUTER}`);
    sh(site.router, "sysctl -qw net.ipv4.conf.all.send_redirects=1; iptables -A OUTPUT -p icmp --icmp-type redirect");
    site.start();
    await site.expectAllPaths();
    expect(sh(site.router, "iptables-save -c")).to.match(/\[[1-9]\d*:\d+\] -A OUTPUT/);
  });
});
