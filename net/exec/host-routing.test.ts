// Published ports and transits on a host that has routes and rules of its own. The host has two links, each to a router.
// The first router is the default gateway, and has addresses of the ingress subnets behind it. The second one has a client
// that the host only reaches by a rule for its source address.

import { once } from "node:events";
import { createServer, type Server, Socket } from "node:net";
import { expect } from "chai";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { type ApplyReport, Reconciler } from "#net/exec/reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { tcpListenerIn, tcpSocketIn } from "#net/kernel/sockets.ts";
import { writeSysctl } from "#net/kernel/sysctl.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetwork, HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { INGRESS_ROUTES } from "#net/model/host-state.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, bridgeNetwork, container, NODE, overlayNetwork } from "#net/plan/testing/testdata.ts";

const [HOST, HOST6, SECOND, SECOND6] = ["192.0.2.1", "2001:db8::1", "198.51.100.1", "2001:db8:2::1"];
const [ROUTER, ROUTER6] = ["192.0.2.254", "2001:db8::254"];
/** The first is also the gateway of the ingress network, and the second its backend. */
const IN_SUBNET = ["10.1.0.1", "10.1.0.2", "10.1.0.9", "fd00:1::9"];
const [FAR, FAR6] = ["203.0.113.9", "2001:db8:9::9"];
const [INGRESS_PORT, BRIDGE_PORT, TARGET] = [8080, 8090, 8000];
const TRANSIT = "249.116.32.2";

const ingress: HostNetwork = {
  ...overlayNetwork(1),
  mesh: { self: { ipv4: "10.1.0.200", ipv6: "fd00:1::200", mac: deriveMac("mesh"), vtep: HOST }, others: [] },
};
const bridge = bridgeNetwork(1, {
  subnets: [
    { subnet: "172.20.1.0/24", gateway: "172.20.1.1" },
    { subnet: "fd00:20::/64", gateway: "fd00:20::1" },
  ],
});
const port = (port: number, ipv4: string, ipv6: string): PublishedPort => ({
  protocol: "tcp",
  port,
  hostIp: "",
  target: TARGET,
  backends: [{ ipv4, ipv6 }],
});
const DESIRED: HostNetworks = {
  node: NODE,
  networks: [ingress, bridge],
  containers: [container("web", attach(ingress, 2)), container("db", attach(bridge, 3))],
  remotes: [],
  published: [port(INGRESS_PORT, "10.1.0.2", "fd00:1::2"), port(BRIDGE_PORT, "172.20.1.3", "fd00:20::3")],
};

describe("a host with routes and rules of its own", () => {
  let host: ScratchHost;
  let router: ScratchNetns;
  let second: ScratchNetns;
  let reconciler: Reconciler;
  let onDisturbed = (): void => {};
  const servers: Server[] = [];
  const sockets: Socket[] = [];

  const sh = (netns: ScratchNetns, script: string): string => netns.exec("sh", "-ec", script);
  const pathOf = (task: string): string => netnsPathOf(host.place.runDir, `c-${task}`);
  const done = (report: ApplyReport): ApplyReport => {
    expect([...report.errors, ...report.flowErrors, ...report.drift]).to.deep.equal([]);
    return report;
  };
  const setRpFilter = (mode: number): void => writeSysctl(host.netns.path, "net/ipv4/conf/all/rp_filter", mode);

  /** The server sends its name and the client's address, and then repeats what it receives. */
  const serve = async (path: string, name: string): Promise<void> => {
    for (const address of ["0.0.0.0", "::"]) {
      const server = createServer((socket) => {
        sockets.push(socket.on("error", () => {}));
        socket.write(`${name} ${socket.remoteAddress}`);
        socket.pipe(socket);
      });
      servers.push(server);
      await once(server.listen({ fd: tcpListenerIn(path, address, TARGET) }), "listening");
    }
  };
  const open = async (path: string, address: string, port: number, from = ""): Promise<[Socket, string]> => {
    const fd = tcpSocketIn(path, from || (address.includes(":") ? "::" : "0.0.0.0"));
    const socket = new Socket({ fd }).connect(port, address);
    sockets.push(socket);
    socket.setTimeout(10_000, () => socket.destroy(new Error(`no answer from ${address}:${port} to ${from}`)));
    return [socket.on("error", () => {}), String((await once(socket, "data"))[0])];
  };
  const ask = async (...to: Parameters<typeof open>): Promise<string> => {
    const [socket, greeting] = await open(...to);
    socket.resetAndDestroy();
    return greeting;
  };
  const echo = (socket: Socket, bytes = 1): Promise<void> =>
    new Promise((resolve, reject) => {
      let left = bytes;
      const count = (data: Buffer): void => {
        left -= data.length;
        if (left > 0) return;
        socket.off("data", count);
        resolve();
      };
      socket.on("data", count).once("error", reject).write(Buffer.alloc(bytes));
    });

  const expectPortsServed = async (): Promise<void> => {
    expect(await ask(router.path, HOST, INGRESS_PORT)).to.equal(`web ${ROUTER}`);
    expect(await ask(router.path, HOST6, INGRESS_PORT, ROUTER6)).to.equal(`web ${ROUTER6}`);
    expect(await ask(host.netns.path, HOST, INGRESS_PORT)).to.equal(`web ${HOST}`);
    expect(await ask(host.netns.path, HOST6, INGRESS_PORT)).to.equal(`web ${HOST6}`);
    expect(await ask(host.netns.path, "127.0.0.1", INGRESS_PORT)).to.equal(`web ${TRANSIT}`);
  };

  beforeEach(async () => {
    [host, router, second] = [scratchHost(), scratchNetns(), scratchNetns()];
    for (const { path } of [host.netns, router, second]) writeSysctl(path, "net/ipv6/conf/default/accept_dad", 0);
    sh(
      host.netns,
      `ip link add uplink type veth peer name lan netns ${router.name}
      ip link add second type veth peer name lan netns ${second.name}
      for link in lo uplink second; do ip link set $link up; done
      ip addr add ${HOST}/24 dev uplink; ip addr add ${HOST6}/64 dev uplink nodad
      ip addr add ${SECOND}/24 dev second; ip addr add ${SECOND6}/64 dev second nodad
      ip route add default via ${ROUTER}; ip route add default via ${ROUTER6}`,
    );
    const routerScript = (onLink: readonly string[], behind: readonly string[]): string =>
      `ip link set lo up; ip link set lan up
      for address in ${onLink.join(" ")}; do ip addr add $address dev lan; done
      for address in ${behind.join(" ")}; do ip addr add $address dev lo; done`;
    sh(router, routerScript([`${ROUTER}/24`, `${ROUTER6}/64`], IN_SUBNET));
    sh(second, routerScript(["198.51.100.254/24", "2001:db8:2::254/64"], [FAR, FAR6]));
    onDisturbed = () => {};
    reconciler = new Reconciler(host.place, { onDisturbed: () => onDisturbed() });
  });

  const start = async (desired = DESIRED): Promise<void> => {
    done(reconciler.apply(desired));
    await Promise.all([serve(pathOf("web"), "web"), serve(pathOf("db"), "db"), serve(router.path, "router")]);
  };

  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
    for (const server of servers.splice(0)) server.close();
    reconciler.teardown();
    reconciler.close();
    for (const each of [host, router, second]) each.remove();
  });

  it("hides no address of the ingress subnets, and serves clients that have one, with each rp_filter", async () => {
    await start();
    await serve(host.netns.path, "host");
    for (const mode of [0, 1, 2]) {
      setRpFilter(mode);
      await expectPortsServed();
      for (const address of IN_SUBNET) {
        const own = address.includes(":") ? HOST6 : HOST;
        expect(await ask(host.netns.path, address, TARGET)).to.equal(`router ${own}`);
        expect(await ask(pathOf("db"), address, TARGET)).to.equal(`router ${own}`);
        expect(await ask(router.path, own, TARGET, address)).to.equal(`host ${address}`);
        expect(await ask(router.path, own, INGRESS_PORT, address)).to.match(/^web (249\.116|fd74)/);
        expect(await ask(router.path, own, BRIDGE_PORT, address)).to.equal(`db ${address}`);
      }
    }
    // Another program translates its own port to such an address.
    const theirs = `chain out { type nat hook output priority -100; tcp dport 9000 dnat to 10.1.0.2:${TARGET}; }`;
    host.netns.exec("nft", `table ip theirs { ${theirs}; }`);
    expect(await ask(host.netns.path, HOST, 9000)).to.equal(`router ${HOST}`);
    sh(host.netns, "ip route del default; ip -6 route del default");
    await expectPortsServed();
  });

  it("passes a reverse path filter that ignores marks, for its answers and for others with these addresses", async () => {
    const filter = "chain in { type filter hook prerouting priority -300; fib saddr . iif oif missing drop; }";
    host.netns.exec("nft", `table inet theirs { ${filter}; }`);
    await start();
    await serve(host.netns.path, "host");
    await expectPortsServed();
    for (const address of IN_SUBNET)
      expect(await ask(router.path, address.includes(":") ? HOST6 : HOST, TARGET, address)).to.equal(`host ${address}`);
  });

  for (const [marking, filtering] of [
    [-151, 10],
    [-300, -150],
  ])
    it(`passes a reverse path filter at ${filtering} that regards marks, after rules that set the DSCP and the mark`, async () => {
      const chain = (name: string, priority: number | undefined, rules: string): string =>
        `chain ${name} { type filter hook prerouting priority ${priority}; ${rules}; };`;
      const rules = "ip dscp set 10; ip6 dscp set 10; meta l4proto tcp fib saddr . mark . iif oif missing drop";
      const chains = [chain("marks", marking, "meta mark set 0x40000"), chain("in", filtering, rules)];
      host.netns.exec("nft", `table inet theirs { ${chains.join(" ")} }`);
      await start();
      await expectPortsServed();
    });

  it("masquerades a client in the ingress subnet before the host's own rules translate it", async () => {
    await start();
    const hook = "type nat hook postrouting priority 100";
    host.netns.exec("nft", `table ip theirs { chain out { ${hook}; ip saddr 10.0.0.0/8 snat to 10.1.0.77; }; }`);
    expect(await ask(router.path, HOST, INGRESS_PORT, "10.1.0.9")).to.match(/^\S+ \d/);
  });

  it("keeps the DSCP of answers, or the one that the host's firewall sets", async () => {
    await start();
    const replaceRules = (hook: string, rules: string): string =>
      `add table inet dscp; delete table inet dscp; table inet dscp { chain c { type filter hook ${hook} priority -150; ${rules}; }; }`;
    const setDscp = (dscp: number): string => `ip dscp set ${dscp}; ip6 dscp set ${dscp}`;
    const expectDscp = async (dscp: number): Promise<void> => {
      const only = ["ip", "ip6"].map((ip) => `tcp sport ${INGRESS_PORT} ${ip} dscp != ${dscp} drop`);
      router.exec("nft", replaceRules("input", only.join("; ")));
      await expectPortsServed();
    };
    for (const dscp of [0, 1, 7, 46, 63]) {
      host.inside("c-web", "nft", replaceRules("output", setDscp(dscp)));
      await expectDscp(dscp);
    }
    host.netns.exec("nft", replaceRules("prerouting", setDscp(10)));
    await expectDscp(10);
  });

  it("has as many rules for marks with 100 published ports as with one", () => {
    const rulesWith = (count: number): number => {
      const published = Array.from({ length: count }, (_, n) => port(9000 + n, "10.1.0.2", "fd00:1::2"));
      done(reconciler.apply({ ...DESIRED, published }));
      return JSON.parse(sh(host.netns, "nft -j list chain inet tswarm ingress_mark")).nftables.length;
    };
    expect(rulesWith(100)).to.equal(rulesWith(1));
  });

  it("stays before the rules that a VPN adds later, and keeps the marks of others", async () => {
    await start();
    const disturbed = new Promise<void>((resolve) => (onDisturbed = resolve));
    sh(
      host.netns,
      `for ip in "ip -4" "ip -6"; do
        $ip route add default dev second table 51820
        $ip rule add not fwmark 51820 table 51820
        $ip rule add table main suppress_prefixlength 0
      done
      nft 'table inet theirs {
        chain set_mark { type filter hook prerouting priority -150; meta mark set 0x40000; }
        chain check_mark { type filter hook forward priority 0; meta mark & 0x40000 == 0 drop; }
      }'`,
    );
    await disturbed;
    done(reconciler.repair(DESIRED, new Set([""])));
    const tables = host.netns.ip("rule").map(({ table }) => table);
    const ours = `${INGRESS_ROUTES.table}`;
    expect(tables).to.deep.equal(["local", ours, ours, "main", "51820", "main", "default"]);
    setRpFilter(1);
    await expectPortsServed();
  });

  it("puts its rule before those that others have added while it had none", () => {
    done(reconciler.apply({ ...DESIRED, networks: [], containers: [], published: [] }));
    sh(host.netns, "ip rule add priority 5270 table 52");
    done(reconciler.apply(DESIRED));
    expect(host.netns.ip("rule")[1]).to.include({ priority: 5269, table: `${INGRESS_ROUTES.table}` });
  });

  it("answers by the link on which the request came, also with ICMP errors in both directions", async () => {
    await start();
    const disturbed = new Promise<void>((resolve) => (onDisturbed = resolve));
    sh(
      host.netns,
      `ip route add default via 198.51.100.254 table 7; ip rule add from ${SECOND} table 7
      ip route add default via 2001:db8:2::254 table 7; ip -6 rule add from ${SECOND6} table 7`,
    );
    await disturbed;
    done(reconciler.repair(DESIRED, new Set([""])));
    const clients = [
      [SECOND, FAR],
      [SECOND6, FAR6],
    ] as const;
    for (const mode of [0, 2]) {
      setRpFilter(mode);
      await expectPortsServed();
      for (const [address, from] of clients) {
        expect(await ask(second.path, address, INGRESS_PORT, from)).to.equal(`web ${from}`);
        expect(await ask(second.path, address, BRIDGE_PORT, from)).to.equal(`db ${from}`);
        for (const task of ["web", "db"]) {
          expect(await ask(pathOf(task), address, INGRESS_PORT)).to.match(/^web /);
          expect(await ask(pathOf(task), address, BRIDGE_PORT)).to.match(/^db /);
        }
      }
    }
    // The ends can only learn these MTUs from the host's errors.
    sh(
      host.netns,
      `ip route replace default via 198.51.100.254 table 7 mtu lock 1300
      ip route replace default via 2001:db8:2::254 table 7 mtu lock 1300`,
    );
    // The MSS is the first TCP option. This undoes the host's clamping.
    const unclamp = "chain in { type filter hook input priority 0; tcp flags & syn != 0 @th,176,16 set 1460; }";
    second.exec("nft", `table inet unclamp { ${unclamp}; }`);
    host.inside("c-web", "nft", `table inet unclamp { ${unclamp}; }`);
    for (const [address, from] of clients)
      for (const to of [INGRESS_PORT, BRIDGE_PORT]) await echo((await open(second.path, address, to, from))[0], 50_000);
    expect(second.exec("ip", "route", "get", SECOND, "from", FAR)).to.include("mtu 1450");
    expect(host.inside("c-web", "ip", "route", "get", FAR)).to.include("mtu 1300");
  });

  it("keeps connections when the transit range changes, and removes the former addresses after the last one", async () => {
    const sharedRange = "100.64.0.0/10";
    await start({ ...DESIRED, node: { ...NODE, transitRange: sharedRange } });
    const established = await Promise.all([
      open(router.path, HOST, INGRESS_PORT),
      open(router.path, HOST6, INGRESS_PORT, ROUTER6),
      open(host.netns.path, "127.0.0.1", INGRESS_PORT),
      open(pathOf("web"), ROUTER, TARGET),
    ]);
    const echoAll = () => Promise.all(established.map(([socket]) => echo(socket)));
    const transitAddresses = (): string[] =>
      host.netns.ip("-4", "addr", "show", "tse4097")[0].addr_info.map(({ local }: { local: string }) => local);
    reconciler.close();
    reconciler = new Reconciler(host.place);
    done(reconciler.apply(DESIRED));
    await echoAll();
    expect(host.netns.ip("route", "get", "10.1.0.9")[0].dev).to.equal("uplink");
    done(reconciler.repair(DESIRED));
    expect(transitAddresses()).to.have.members(["100.64.32.2", TRANSIT]);
    await echoAll();

    // New connections pass Tailscale's rule for its range.
    for (const [socket] of established.splice(2)) socket.resetAndDestroy();
    const tailscale = `chain in { type filter hook prerouting priority 0; ct state new ip saddr ${sharedRange} drop; }`;
    host.netns.exec("nft", `table ip theirs { ${tailscale}; }`);
    established.push(await open(pathOf("web"), ROUTER, TARGET), await open(host.netns.path, "127.0.0.1", INGRESS_PORT));
    done(reconciler.repair(DESIRED));
    expect(transitAddresses()).to.deep.equal([TRANSIT]);
    await echoAll();
    expect(done(reconciler.repair(DESIRED)).ops).to.equal(0);

    // Connections outlast their port.
    done(reconciler.apply({ ...DESIRED, published: DESIRED.published.slice(1) }));
    await echoAll();
  });
});
