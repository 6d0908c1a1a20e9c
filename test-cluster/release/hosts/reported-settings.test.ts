// Situations from public bug reports of other programs: kernel settings, and links and servers of the host.

import { expect } from "chai";
import { takePort } from "#net/kernel/listeners.ts";
import {
  BRIDGED,
  expectEchoes,
  INTERNET,
  INTERNET6,
  NODE,
  ON_NODE,
  PORTS,
  SERVER_PORT,
  Site,
  sh,
} from "#test-cluster/release/hosts/reported-site.ts";

describe("reports about settings of hosts", () => {
  let site: Site;
  beforeEach(() => {
    site = new Site();
  });
  afterEach(() => site.remove());

  /** Sets a value for all present and future links, as a line with a wildcard in sysctl.d does. */
  const onAllLinks = (name: string, value: number): string =>
    `for file in /proc/sys/net/ipv4/conf/*/${name}; do echo ${value} > $file; done`;

  // moby/moby#47966, openshift/origin#9931: a hardening file or a restart of the network disables forwarding.
  it("enables forwarding again after sysctl --system", async () => {
    site.start();
    const connections = await site.connectAll();
    sh(site.node, "sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0");
    await site.expectAllPaths();
    await expectEchoes(connections);
  });

  // NixOS/nixpkgs#118656: forwarding is enabled, but not for new links.
  it("forwards on its own links whatever the default for new links is", async () => {
    sh(site.node, "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.default.forwarding=0");
    site.start();
    await site.expectAllPaths();
  });

  // cilium/cilium#19761: containers lose connections when the reverse path filter is enabled while they run.
  it("works when rp_filter becomes strict on all links", async () => {
    site.start();
    for (const host of [site.node, site.other]) sh(host, onAllLinks("rp_filter", 1));
    await site.expectAllPaths();
  });

  // newsnowlabs/docker-ingress-routing-daemon#4, OpenNebula/one#7692: new namespaces inherit strict settings. They come from
  // the machine's first namespace, which a test must not change, so they are set afterwards.
  it("works in namespaces with strict rp_filter and ARP settings", async () => {
    site.start();
    const settings = ["rp_filter=1", "arp_ignore=2", "arp_announce=2", "arp_filter=1"];
    for (const place of [site.node, site.other, ...site.innerNamespaces()])
      sh(place, `sysctl -qw ${settings.map((setting) => `net.ipv4.conf.all.${setting}`).join(" ")}`);
    site.repairAll();
    await site.expectAllPaths();
  });

  // cloudnativelabs/kube-router#151, moby/moby#13162: a container reaches a port on its own bridge only with br_netfilter.
  for (const value of [0, 1]) {
    const bridgeNetfilter = `sysctl -qw net.bridge.bridge-nf-call-iptables=${value} net.bridge.bridge-nf-call-ip6tables=${value}`;

    it(`works with bridge-nf-call-iptables=${value}`, async () => {
      sh(site.node, bridgeNetfilter);
      site.start();
      await site.expectAllPaths();
      await site.check(site.container("bridged"), NODE, PORTS.bridged);
    });
  }

  // docker/for-linux#949, moby/moby#48365: virtual machines on the host's bridge lose IPv4 or IPv6.
  it("works on a bridged uplink, and leaves its virtual machines alone", async () => {
    const guest = site.addMachine();
    sh(
      site.node,
      `sysctl -qw net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1
      ip -6 route del default; ip addr flush eth0; ip link add vmbr0 type bridge mcast_snooping 0; ip link set eth0 master vmbr0
      ip link add name tap0 up master vmbr0 type veth peer name eth0 netns ${guest.name}`,
    );
    site.configure(site.node, "vmbr0", 1);
    site.configure(guest, "eth0", 7);
    site.serve(guest, PORTS.near);
    site.start();
    await site.expectAllPaths();
    await site.check(guest, INTERNET, SERVER_PORT, "192.0.2.7");
    await site.check(guest, INTERNET6, SERVER_PORT, "2001:db8::7");
    await site.check(site.internet, "192.0.2.7", PORTS.near, INTERNET);
    await site.check(guest, NODE, PORTS.far, "192.0.2.7");
  });

  // moby/libnetwork#1729, moby/moby#11998: UDP answers come from another address of the host than the client has asked.
  it("answers from the address that was asked, also one that was added later", async () => {
    site.start();
    sh(site.node, "ip addr add 192.0.2.50/32 dev eth0");
    for (const from of [site.internet, site.container("neighbour"), site.container("client")])
      for (const port of Object.values(PORTS)) await site.check(from, "192.0.2.50", port);
  });

  // moby/moby#32545: systemd-resolved has port 53 on 127.0.0.53. containers/netavark#1470: a port on all addresses takes
  // the queries for another resolver.
  it("publishes port 53 on an address, and never takes it from a stub resolver", async () => {
    site.serve(site.node, 53, ["127.0.0.53"]);
    const ports = (["tcp", "udp"] as const).map((protocol) => ({
      protocol,
      port: 53,
      hostIp: NODE,
      target: SERVER_PORT,
      backends: [{ ipv4: BRIDGED, ipv6: "" }],
    }));
    for (const port of ports) expect(() => takePort(site.node.path, { ...port, hostIp: "" })).to.throw("is in use by");
    site.start({ ...ON_NODE, published: ports });
    await site.check(site.internet, NODE, 53, INTERNET);
    await site.check(site.node, "127.0.0.53", 53, "127.0.0.1");
  });
});
