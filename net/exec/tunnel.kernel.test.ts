// Two hosts with a tunnel and an overlay. Their switch is the machine that is no node.

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { findProgram } from "#base/linux/spawn.ts";
import { newWireGuardKey, wireGuardPublicKey } from "#base/node/wireguard-key.ts";
import { encodeTunnelFilterSet } from "#net/codec/tc.ts";
import { createEncryptedHosts, expectApplied, VTEPS } from "#net/exec/testing/encrypted-hosts.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { NETLINK_ROUTE, NetlinkSocket } from "#net/kernel/netlink-socket.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { withTunnelProgram } from "#net/kernel/tunnel-programs.ts";
import { addWireGuardLink, changeWireGuard, readWireGuardSync } from "#net/kernel/wireguard.ts";
import { hostPrefix } from "#net/model/cidr.ts";
import { MOVE_PORTS } from "#net/model/move-ports.ts";
import { attach, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

const network = overlayNetwork(1);
const PORT = 4793;
/** The sockets of wireguard-go are named after their links, in one folder. So the second host is made by hand. */
const PEER_LINK = `wg${process.pid}`;

for (const [own, other, subnet, bits] of [
  ["198.18.192.1", "198.18.192.2", "198.18.192.0/18", 18],
  ["fd77::1", "fd77::2", "fd77::/64", 64],
])
  describe(`a tunnel in ${subnet}`, function () {
    this.timeout(120_000);
    let [pair, host, peer, keys] = [];
    const [uplink, router] = bits === 64 ? ["2001:db8::2", "2001:db8::9"] : [VTEPS[0], "192.0.2.9"];
    const sh = (netns, script) => netns.exec("sh", "-ec", script);
    const peerOf = (side, address, more) => ({
      publicKey: keys[side].publicKey,
      endpoint: `${VTEPS[side]}:${PORT}`,
      allowedIps: [hostPrefix(address)],
      keepaliveSeconds: 0,
      ...more,
    });
    const desired = (more) => {
      const tunnel = {
        key: keys[0],
        port: PORT,
        address: own,
        subnet,
        mtuBytes: 1420,
        plainVteps: [],
        mayRelay: true,
        outerAddress: VTEPS[0],
        peers: [peerOf(1, other, more)],
      };
      const plain = pair.desired(0);
      return {
        ...plain,
        node: { ...plain.node, vtep: own, tunnel },
        networks: [network],
        remotes: [remote(network, 3, other)],
        encrypted: [],
      };
    };
    const repair = (more) => expectApplied(host.reconciler.repair(desired(more))).drift;
    const seenPeer = () => readWireGuardSync(host.netns.path, "tswg0").peers[0];
    const ping = (netns, to) => sh(netns, `ping -c1 -w20 ${to}`);

    /** Whether a datagram in VXLAN arrives in the container. */
    const arrives = (from, to) => {
      const count = () => host.inside("c-t2", "grep", "^Udp:", "/proc/net/snmp");
      const before = count();
      sh(
        from,
        `ip link add vx up type vxlan id ${network.vni} remote ${to} dstport 4789
        ip addr add 10.1.0.3/24 dev vx; ip neigh add 10.1.0.2 lladdr ${attach(network, 2).mac} dev vx
        echo x | socat -u - udp:10.1.0.2:9`,
      );
      // It follows the datagram on its way.
      sh(from, `ping -c1 -w20 ${from === pair.segment ? uplink : to}; ip link del vx`);
      return count() !== before;
    };

    before(() => {
      pair = createEncryptedHosts();
      [host, { netns: peer }] = pair.hosts;
      keys = ["a", "b"].map((name) => {
        const [file, key] = [join(pair.folder, name), newWireGuardKey()];
        writeFileSync(file, key);
        return { file, publicKey: wireGuardPublicKey(key) };
      });
      addWireGuardLink(peer.path, { name: PEER_LINK, mtu: 1420 });
      sh(peer, `ip addr add ${other}/${bits} dev ${PEER_LINK}; ip link set ${PEER_LINK} up`);
      changeWireGuard(peer.path, PEER_LINK, {
        device: { key: keys[1], port: PORT },
        put: [peerOf(0, own)],
        remove: [],
      });
      sh(
        pair.segment,
        `ip addr add 192.0.2.9/24 dev segment; ip addr add 2001:db8::9/64 dev segment nodad; ip route add ${subnet} via ${uplink}`,
      );
      sh(host.netns, `ip route add default via ${router}`);
    });
    beforeEach(() => {
      repair();
      ping(host.netns, other);
    });
    after(() => {
      sh(peer, `ip link del ${PEER_LINK}`);
      pair.remove();
    });

    it("is the only way into overlays after a flush", () => {
      sh(host.netns, "nft flush ruleset");
      expect([arrives(peer, own), arrives(pair.segment, uplink), arrives(pair.segment, own)]).to.eql([
        true,
        false,
        false,
      ]);
    });

    /** Whether a packet of the other node gets as far as TCP or UDP in a namespace. No program listens, so its counters tell. */
    const reaches = (exec, protocol, to, port, bytes = 1) => {
      const counters = protocol === "tcp" ? ["TcpInSegs"] : ["UdpNoPorts", "Udp6NoPorts"];
      const count = () => exec("nstat", "-asz", ...counters);
      const before = count();
      const target = `${protocol}:${bits === 64 ? `[${to}]` : to}:${port},connect-timeout=0.2`;
      sh(peer, `head -c${bytes} /dev/zero | socat -u - '${target}' 2>/dev/null || true`);
      ping(peer, own);
      return count() !== before;
    };
    const onHost = (...command) => host.netns.exec(...command);

    it("leads to no port of the host but those of moves, and lets the host's own connections be answered", () => {
      const tries = [
        ["tcp", 22],
        ["udp", 53],
        ["tcp", MOVE_PORTS.first],
      ];
      expect(tries.map(([protocol, port]) => reaches(onHost, protocol, own, port))).to.eql([false, false, true]);
      const target = `tcp:${bits === 64 ? `[${other}]` : other}:9,connect-timeout=20`;
      expect(sh(host.netns, `socat -u /dev/null '${target}' 2>&1 || true`)).to.contain("refused");
    });

    it("leads to published TCP ports", () => {
      const mesh = { self: remote(network, 200, own), others: [] };
      const { ipv4, ipv6 } = remote(network, 2);
      const published = [{ protocol: "tcp", port: 8009, hostIp: "", target: 9, backends: [{ ipv4, ipv6 }] }];
      expectApplied(host.reconciler.apply({ ...desired(), networks: [{ ...network, mesh }], published }));
      // New links need about two seconds until they forward IPv6.
      const attempt = () => reaches((...command) => host.inside("c-t2", ...command), "tcp", own, 8009);
      expect(Array.from({ length: 20 }).some(attempt)).to.equal(true);
    });

    it("leads neither to the host nor to its LAN after a flush", () => {
      const lan = hostPrefix(router);
      sh(peer, `wg set ${PEER_LINK} peer ${keys[0].publicKey} allowed-ips ${hostPrefix(own)},${lan}`);
      sh(peer, `ip route add ${lan} dev ${PEER_LINK} src ${other}`);
      sh(host.netns, "nft flush ruleset");
      const inLan = (...command) => pair.segment.exec(...command);
      const results = [
        reaches(onHost, "tcp", own, 22),
        reaches(onHost, "udp", own, 53),
        reaches(inLan, "tcp", router, 22),
        reaches(inLan, "udp", router, 4789),
      ];
      sh(peer, `ip route del ${lan}; wg set ${PEER_LINK} peer ${keys[0].publicKey} allowed-ips ${hostPrefix(own)}`);
      expect(results).to.eql([false, false, false, false]);
    });

    it("carries fragments only for the ports of overlays", () => {
      expect([4790, 53].map((port) => reaches(onHost, "udp", own, port, 3_000))).to.eql([true, false]);
    });

    it("replaces the filter of the previous release", () => {
      using rtnl = Rtnl.open(host.netns.path);
      const index = rtnl.linkIndex("tswg0");
      using socket = NetlinkSocket.open(host.netns.path, NETLINK_ROUTE);
      for (const hook of ["ingress", "egress"])
        withTunnelProgram([], (fd) => socket.request(encodeTunnelFilterSet(index, hook, fd, ""), "filter add"));
      expect(reaches(onHost, "udp", own, 53)).to.equal(true);
      expect(repair()).to.have.length(1);
      expect(reaches(onHost, "udp", own, 53)).to.equal(false);
    });

    it("lets containers find their neighbours on other nodes", () => {
      const { ipv4, ipv6, mac } = remote(network, 3);
      for (const ip of [ipv4, ipv6])
        expect(
          host.inside("c-t2", "sh", "-c", `ip neigh flush all; ping -c1 -W0.1 ${ip}; ip neigh show ${ip}`),
        ).to.contain(mac);
    });

    it("carries nothing for the host's neighbours after a flush", () => {
      sh(host.netns, "nft flush ruleset");
      const before = seenPeer().sentBytes;
      sh(
        pair.segment,
        `ping -c1 -w20 ${uplink}; head -c1200 /dev/zero | socat -u - 'udp:${bits === 64 ? `[${other}]` : other}:9'`,
      );
      ping(host.netns, other);
      expect(seenPeer().sentBytes - before).to.be.below(1_200);
    });

    it("has no other route while its link is missing", () => {
      expect(sh(host.netns, `ip link del tswg0; ip route get ${other} 2>&1 || true`)).to.contain("No route to host");
    });

    it("gets its filters repaired", () => {
      for (const hook of ["ingress", "egress"]) {
        sh(host.netns, `tc filter del dev tswg0 ${hook}`);
        expect(repair()).to.have.length(1);
      }
      expect(repair()).to.eql([]);
    });

    it("dials a peer without an endpoint where it last was, when its link is created again", () => {
      repair({ endpoint: "" });
      sh(host.netns, "ip link del tswg0");
      repair({ endpoint: "" });
      expect(seenPeer().endpoint).to.equal(`${VTEPS[1]}:${PORT}`);
    });

    it("keeps a learned endpoint over a restart and other changes, until another one is configured", () => {
      sh(peer, `wg set ${PEER_LINK} listen-port 5000`);
      ping(peer, own);
      const restarted = new PatientReconciler(host.place);
      const endpoints = [{}, { keepaliveSeconds: 25 }, { endpoint: "192.0.2.9:1" }].map((more) => {
        expectApplied(restarted.repair(desired(more)));
        return seenPeer().endpoint;
      });
      restarted.close();
      sh(peer, `wg set ${PEER_LINK} listen-port ${PORT}`);
      sh(host.netns, "ip link del tswg0");
      expect(endpoints).to.eql(["192.0.2.2:5000", "192.0.2.2:5000", "192.0.2.9:1"]);
    });

    if (bits === 18)
      it("passes its key to a wg that may open only pipes", () => {
        const mock = join(pair.folder, "wg");
        writeFileSync(mock, `#!/bin/sh\n[ -p "$4" ] && exec ${findProgram("wg")} "$@"`, { mode: 0o755 });
        const args = JSON.stringify([
          host.netns.path,
          "tswg0",
          { device: { key: keys[1], port: PORT }, put: [], remove: [] },
        ]);
        const script = `(await import("#net/kernel/wireguard.ts")).changeWireGuard(...${args})`;
        execFileSync(process.execPath, ["-e", script], { env: { PATH: pair.folder }, stdio: "pipe" });
        expect(readWireGuardSync(host.netns.path, "tswg0").publicKey).to.equal(keys[1].publicKey);
      });
  });
