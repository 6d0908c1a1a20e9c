// Datagrams that are large, late or many, and packets that a container forwards. The tasks t2 and t3 are on different hosts.
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { scratchHost } from "#net/exec/testing/scratch-host.ts";
import { udpSocketIn } from "#net/kernel/sockets.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { overlayNs } from "#net/model/ifname.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

const HOSTS = ["192.0.2.1", "192.0.2.2"];
const HOSTS6 = ["2001:db8::1", "2001:db8::2"];
const [VIP, VIP6, EMPTY_VIP] = ["10.1.0.100", "fd00:1::100", "10.1.0.101"];
const addressesOf = (n) => ({ ipv4: `10.1.0.${n}`, ipv6: `fd00:1::${n}` });
const services = [
  { id: "s", ipv4: VIP, ipv6: VIP6, backends: [addressesOf(3)] },
  { id: "e", ipv4: EMPTY_VIP, ipv6: "", backends: [] },
];
const network = { ...overlayNetwork(1), services };
const OVERLAY = overlayNs(network.vni);
const groups = { shop: [2, 3].flatMap((n) => Object.values(addressesOf(n))) };

/** The port 8002 leads to t2, and 8003 to t3. */
const desired = (side, vteps, morePorts) => {
  const member = (n) => ({ ...addressesOf(200 + n), mac: deriveMac(`mesh ${n}`), vtep: vteps[n] });
  const port = (n) => ({ protocol: "udp", port: 8000 + n, hostIp: "", target: 7000 + n, backends: [addressesOf(n)] });
  return {
    node: { vtep: vteps[side], dataPathPort: 4789, managers: [] },
    networks: [{ ...network, mesh: { self: member(side), others: [member(1 - side)] }, groups }],
    containers: [container(`t${2 + side}`, attach(network, 2 + side))],
    remotes: [remote(network, 3 - side, vteps[1 - side])],
    published: [2, 3, ...morePorts].map(port),
  };
};

describe("datagrams on two hosts", function () {
  this.timeout(120_000);
  const [hosts, sockets, others] = [[], [], []];
  const outside = () => others[0];
  const taskPath = (side) => netnsPathOf(hosts[side].place.runDir, `c-t${2 + side}`);
  const apply = (vteps = HOSTS, morePorts = []) => {
    for (const [side, { reconciler }] of hosts.entries())
      assert.deepEqual(reconciler.apply(desired(side, vteps, morePorts)).errors, []);
  };
  const open = (path, family = 4, port = 0) => {
    const fd = udpSocketIn(path, family === 4 ? "0.0.0.0" : "::", port);
    sockets.push(createSocket(`udp${family}`).bind({ fd }));
    return sockets.at(-1);
  };
  const echo = (socket) => socket.on("message", (data, from) => socket.send(data, from.port, from.address));
  /** The source of the answer. */
  const ask = async (socket, address, port, bytes = 1) => {
    socket.send(Buffer.alloc(bytes), port, address);
    const [data, from] = await once(socket, "message", { signal: AbortSignal.timeout(10_000) });
    assert.equal(data.length, bytes);
    return from.address;
  };
  /** The seconds that are left of the UDP flows in a namespace. */
  const secondsIn = (side, ns, ...filter) => {
    const command = ["sh", "-c", `conntrack -L -p udp ${filter.join(" ")} 2>/dev/null | awk '{ print $3 }'`];
    const listing = ns === "" ? hosts[side].netns.exec(...command) : hosts[side].inside(ns, ...command);
    return listing.split("\n").filter(Boolean).map(Number);
  };
  /** Longer than any default of the kernel. */
  const isLong = (seconds) => seconds > 150;
  const lasts = (socket, side, ns, family = 4) =>
    secondsIn(side, ns, `-f ipv${family} --sport ${socket.address().port}`).map(isLong);
  const learnedMtus = () => hosts[0].netns.exec("sh", "-ec", "ip route show cache; ip -6 route show cache");

  before(() => {
    others.push(scratchNetns());
    const address = (link, n) =>
      `ip addr add 192.0.2.${n}/24 dev ${link}; ip addr add 2001:db8::${n}/64 dev ${link} nodad; ip link set ${link} up; ip link set lo up`;
    const noDad = "sysctl -qw net.ipv6.conf.default.accept_dad=0";
    outside().exec("sh", "-ec", `${noDad}; ip link add segment type bridge; ${address("segment", 254)}`);
    for (const side of [0, 1]) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      host.netns.exec("sh", "-ec", noDad);
      outside().ip(
        ...`link add p${side} up master segment type veth peer name uplink netns ${host.netns.name}`.split(" "),
      );
      host.netns.exec("sh", "-ec", address("uplink", side + 1));
    }
    apply();
    for (const side of [0, 1]) for (const family of [4, 6]) echo(open(taskPath(side), family, 7002 + side));
    echo(open(outside().path, 4, 7000));
  });
  after(() => {
    for (const socket of sockets) socket.close();
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    for (const netns of others) netns.remove();
  });

  it("reach virtual IPs from behind a container that forwards them", async () => {
    const laptop = scratchNetns();
    others.push(laptop);
    const masquerade =
      "table inet vpn { chain out { type nat hook postrouting priority 100; iifname tun masquerade; }; }";
    const addresses = (n) =>
      `ip addr add 10.99.0.${n}/24 dev tun; ip addr add fd99::${n}/64 dev tun nodad; ip link set tun up`;
    const forward = "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";
    const tunnel = `ip link add tun type veth peer name tun netns ${laptop.name}`;
    hosts[0].inside("c-t2", "sh", "-ec", `${tunnel}; ${addresses(1)}; ${forward}; nft '${masquerade}'`);
    laptop.exec("sh", "-ec", `${addresses(2)}; ip route add default via 10.99.0.1; ip route add default via fd99::1`);
    assert.equal(await ask(open(laptop.path), VIP, 7003), VIP);
    assert.equal(await ask(open(laptop.path, 6), VIP6, 7003), VIP6);
    assert.match(laptop.exec("bash", "-c", `{ : </dev/tcp/${EMPTY_VIP}/80; } 2>&1; true`), /refused/);
  });

  for (const [family, address, vip] of [
    [4, HOSTS[0], VIP],
    [6, HOSTS6[0], VIP6],
  ])
    it(`keep their IPv${family} flow for minutes in each namespace, also after new rules`, async () => {
      const [client, neighbour] = [open(outside().path, family), open(taskPath(0), family)];
      for (const morePorts of [[], [4]]) {
        apply(HOSTS, morePorts);
        await Promise.all([ask(client, address, 8003), ask(neighbour, vip, 7003)]);
        const places = [
          [client, 0, ""],
          [client, 0, OVERLAY],
          [client, 1, OVERLAY],
          [neighbour, 0, "c-t2"],
        ];
        assert.deepEqual(
          places.flatMap((place) => lasts(...place, family)),
          [true, true, true, true],
        );
      }
    });

  it("keep the outgoing flows of containers, but not those of the host", async () => {
    const [ofTask, ofHost] = [open(taskPath(0)), open(hosts[0].netns.path)];
    for (const socket of [ofTask, ofHost]) await ask(socket, "192.0.2.254", 7000);
    assert.deepEqual(
      [lasts(ofTask, 0, OVERLAY), lasts(ofTask, 0, ""), lasts(ofHost, 0, "")],
      [[true], [true], [false]],
    );
  });

  for (const damage of ["delete", "flush"])
    it(`get their timeouts back after a ${damage} of the table`, async () => {
      apply();
      hosts[0].netns.exec("nft", `${damage} table inet tswarm-udp`);
      assert.deepEqual(hosts[0].reconciler.repair(desired(0, HOSTS, [])).errors, []);
      const client = open(outside().path);
      await ask(client, HOSTS[0], 8002);
      assert.deepEqual(lasts(client, 0, ""), [true]);
    });

  it("of a node arrive if they exceed the overlay's MTU, and leave the tunnel's alone", async () => {
    echo(open(hosts[0].netns.path, 4, 7000));
    for (const [client, address, port] of [
      [open(hosts[0].netns.path), HOSTS[1], 8003],
      [open(taskPath(1)), HOSTS[0], 7000],
    ])
      await ask(client, address, port, 1450);
    await ask(open(hosts[0].netns.path), HOSTS[1], 8003, 4000);
    assert.equal(learnedMtus(), "");
    await ask(open(outside().path), HOSTS[1], 8002, 1400);
  });

  it("of a node arrive after a repair of the rules at links", async () => {
    const { netns, reconciler } = hosts[1];
    netns.exec("nft", "flush ruleset netdev");
    assert.deepEqual(reconciler.repair(desired(1, HOSTS, [])).errors, []);
    await ask(open(hosts[0].netns.path), HOSTS[1], 8003, 1450);
  });

  it("of other machines still teach them the MTU", async () => {
    const client = open(outside().path);
    client.send(Buffer.alloc(1450), 8003, HOSTS[1]);
    await ask(client, HOSTS[1], 8003);
    assert.match(outside().exec("ip", "route", "show", "cache"), /mtu 1450/);
  });

  it("leave the MTU of a tunnel over IPv6 alone", async () => {
    apply(HOSTS6);
    const client = open(hosts[0].netns.path, 6);
    client.send(Buffer.alloc(1420), 8003, HOSTS6[1]);
    await ask(client, HOSTS6[1], 8003);
    assert.equal(learnedMtus(), "");
    apply();
  });

  it("can't fill the table of conntrack, nor take the long timeouts from another port", async () => {
    const most = Number(hosts[0].netns.exec("sysctl", "-n", "net.netfilter.nf_conntrack_max"));
    const count = Math.min(Math.floor(most / 6), 60_000);
    const flood = `import contextlib, socket
for port in range(1024, 1024 + ${count}):
  with socket.socket(type=socket.SOCK_DGRAM) as s, contextlib.suppress(OSError):
    s.bind(("192.0.2.253", port)); s.sendto(b"x", ("${HOSTS[0]}", 8002))`;
    outside().ip("addr", "add", "192.0.2.253/24", "dev", "segment");
    outside().exec("python3", "-c", flood);
    for (const ns of ["", OVERLAY]) {
      const long = secondsIn(0, ns, "-s 192.0.2.253").filter((seconds) => seconds > 30).length;
      assert.ok(long > 0 && long <= most / 8, `${long} of ${count}`);
    }
    const client = open(outside().path);
    await ask(client, HOSTS[0], 8003);
    assert.deepEqual(secondsIn(0, "", `--sport ${client.address().port} --dport 8003`).map(isLong), [true]);
  });
});
