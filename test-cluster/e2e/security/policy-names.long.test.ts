// Policies for outside names, with dnsmasq on a third machine, and for published ports that containers connect to.
import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, isIPv6, Socket } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { tcpListenerIn, tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { GRACE_SECONDS } from "#node-agent/network/dns/name-gate.ts";
import { allOf, eventually, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import { runIn } from "#test-cluster/faults/planted/site.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import {
  addressesOf,
  inNetworkOf,
  type LiveContainer,
  liveContainers,
} from "#test-cluster/harness/namespaces/containers.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { isAlive, run } from "#test-cluster/harness/namespaces/system.ts";

const NUMBER = 235;
const outside = (last: number): string => `192.168.${NUMBER}.${last}`;
const [RESOLVER, SHOP, EDGE, BRIEF, LATE] = [53, 101, 102, 103, 104].map(outside) as [
  string,
  string,
  string,
  string,
  string,
];
const SHOP6 = `fd77:${NUMBER}::101`;
const anyLike = (address: string): string => (isIPv6(address) ? "::" : "0.0.0.0");

describe("policies for names and published ports", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const containers = new Map<string, LiveContainer>();
  const cleanups: (() => unknown)[] = [];

  const cli = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const netnsOf = (name: string): string => `/proc/${containers.get(name)!.pid}/ns/net`;
  const inside = (name: string, line: string): string => inNetworkOf(containers.get(name)!, ...line.split(" ")).trim();
  const dig = (name: string, query: string): string => inside(name, `dig @127.0.0.11 +short +tries=1 ${query}`);
  const addressOf = (name: string, start: string): string =>
    addressesOf(containers.get(name)!).find((a) => a.startsWith(start))!;

  const create = (name: string, node: number, flags: string): void => {
    cli(
      `service create --name ${name} --constraint node.hostname==node${node} ${flags} localhost/tools:1 sleep infinity`,
    );
    const id = cli(`service ps -q ${name}`).trim();
    containers.set(name, liveContainers(cluster).find(({ taskId }) => taskId.startsWith(id))!);
  };

  /** Answers everything with the address of the client. */
  const serve = (netns: string, ...ports: number[]): void => {
    for (const port of ports)
      for (const any of ["0.0.0.0", "::"]) {
        const tcp = createServer((socket) => {
          socket.on("data", () => socket.write(socket.remoteAddress!)).on("error", () => {});
          cleanups.push(() => socket.destroy());
        }).listen({ fd: tcpListenerIn(netns, any, port) });
        const udp = createSocket(isIPv6(any) ? "udp6" : "udp4", (_, from) =>
          udp.send(from.address, from.port, from.address),
        );
        udp.bind({ fd: udpSocketIn(netns, any, port) });
        cleanups.push(
          () => tcp.close(),
          () => udp.close(),
        );
      }
  };

  const answerOf = (socket: NodeJS.EventEmitter, event: string): Promise<string> =>
    once(socket, event, { signal: AbortSignal.timeout(3_000) })
      .then(String, ({ code }) => code)
      .then((text) => text.split(",")[0]);
  const connect = (client: string, host: string, port: number): Socket => {
    const socket = new Socket({ fd: tcpSocketIn(netnsOf(client), anyLike(host)) }).connect({ host, port });
    cleanups.push(() => socket.destroy());
    return socket.on("error", () => {});
  };
  const ask = (socket: Socket): Promise<string> => {
    socket.write("?");
    return answerOf(socket, "data");
  };
  const askUdp = (client: string, host: string, port: number): Promise<string> => {
    const socket = createSocket(isIPv6(host) ? "udp6" : "udp4").bind({
      fd: udpSocketIn(netnsOf(client), anyLike(host), 0),
    });
    socket.connect(port, host, () => socket.send("?"));
    return answerOf(socket, "message").finally(() => socket.close());
  };
  /** The ports that accept the client. All others must refuse it. */
  const openPorts = async (client: string, host: string, ports = [80, 81]): Promise<number[]> => {
    const answers = await Promise.all(ports.map((port) => ask(connect(client, host, port))));
    for (const answer of answers) expect(answer, `${client} to ${host}`).to.match(/[.:]|ECONNREFUSED/);
    return ports.filter((_, i) => answers[i] !== "ECONNREFUSED");
  };

  before(async () => {
    await findCluster("tswnames")?.down();
    cluster = await createCluster({ name: "tswnames", number: NUMBER, nodes: 3, images: await usualArchives() });
    const nodes = cluster.layout.nodes.slice(0, 2);
    for (const { name, dir } of nodes) {
      writeFileSync(join(dir, "resolv.conf"), `nameserver ${RESOLVER}\n`);
      runIn(cluster, name, `mount --bind ${dir}/resolv.conf /etc/resolv.conf`);
    }
    await formCluster({ ...cluster, layout: { ...cluster.layout, nodes } }, 1);
    cli("network create -d overlay --ipv6 --subnet 10.201.0.0/24 --subnet fd77:201::/64 app");
    cli("network create -d bridge --ipv6 --subnet 10.202.0.0/24 --subnet fd77:202::/64 local");
  });
  after(async () => {
    for (const cleanup of cleanups) cleanup();
    await cluster?.down();
  });

  describe("outside names", () => {
    const queries = (): string => readFileSync(join(cluster.node("node3").dir, "dnsmasq.log"), "utf8");
    let lasting: Socket;

    before(async () => {
      const rules = "--allow-to shop.test,port=80 --allow-to *.pay.test,port=81";
      create("web", 1, `--network app ${rules} --dns-search corp.test --dns-option ndots:5`);
      create("twin", 1, `--network app ${rules}`);
      create("own", 2, `--network local --dns ${RESOLVER}`);
      serve(netnsOf("twin"), 80, 81);
      for (const address of [RESOLVER, SHOP, EDGE, BRIEF, LATE])
        runIn(cluster, "node3", `ip addr replace ${address}/24 dev eth0`);
      runIn(cluster, "node3", `ip addr add ${SHOP6}/64 dev eth0 nodad`);
      serve(`/run/netns/${cluster.node("node3").netns}`, 80, 81);
      const records = [
        ...[`shop.test,${SHOP},${SHOP6}`, `same.pay.test,${SHOP}`, `edge.cdn.test,${EDGE}`, `secret.test,${LATE}`],
        ...[`brief.pay.test,${BRIEF},1`, `late.test,${LATE}`, `inner.pay.test,${addressOf("twin", "10.201.")}`],
        ...Array.from({ length: 100 }, (_, i) => `many.late.test,${outside(110 + i)}`),
      ].map((record) => `--host-record=${record}`);
      const flags =
        "-d -q -C /dev/null --no-resolv --no-hosts --local=/#/ --local-ttl=600 --cname=www.pay.test,edge.cdn.test";
      startInNode(cluster.node("node3"), ["dnsmasq", ...flags.split(" "), ...records], "dnsmasq.log");
      await eventually("dnsmasq answers", 5_000, () => dig("web", "brief.pay.test") === BRIEF);
      lasting = connect("web", BRIEF, 81);
      expect(await ask(lasting)).to.equal(cluster.node("node1").ipv4);
    });

    it("resolves names of the cluster, and sends no other name out", () => {
      expect(dig("web", "twin")).to.match(/^10\.201\./);
      for (const how of ["A", "TXT", "+tcp"])
        expect(inside("web", `dig @127.0.0.11 secret.test ${how}`)).to.include("NXDOMAIN");
      expect(queries()).to.include("brief.pay.test").and.not.include("secret");
    });

    it("opens the rule's ports for the container that has asked, also from the cache", async () => {
      for (const client of ["web", "twin"])
        for (const [type, address] of Object.entries({ A: SHOP, AAAA: SHOP6 })) {
          expect(await openPorts(client, address)).to.deep.equal([]);
          expect(dig(client, `shop.test ${type}`)).to.equal(address);
          expect(await openPorts(client, address)).to.deep.equal([80]);
        }
      expect(queries().match(/query\[A\] shop.test/g)).to.have.length(1);
    });

    it("adds the ports of a second name of an address", async () => {
      dig("web", "same.pay.test");
      expect(await openPorts("web", SHOP)).to.deep.equal([80, 81]);
    });

    it("follows aliases, after search domains and over TCP", async () => {
      expect(dig("web", "+tcp +domain=corp.test +ndots=5 www.pay.test")).to.include(EDGE);
      expect(await openPorts("web", EDGE)).to.deep.equal([81]);
      expect(queries()).not.to.include("corp.test");
    });

    it("opens no container of the cluster", async () => {
      expect(await openPorts("web", dig("web", "inner.pay.test"))).to.deep.equal([]);
    });

    it("keeps a connection that is older than its rule", async () => {
      const socket = connect("own", dig("own", "late.test"), 80);
      await ask(socket);
      cli("service update --allow-to-add late.test,port=80 --allow-to-add *.late.test own");
      await eventually("the rule holds", 5_000, async () => (await openPorts("own", LATE)).join() === "80");
      expect(await ask(socket)).to.equal(cluster.node("node2").ipv4);
    });

    it("asks the container's own resolver by UDP and TCP, which the container can't", async () => {
      expect(dig("own", "many.late.test").split("\n")).to.have.length(100);
      for (let i = 0; i < 20; i++) expect(inside("own", `dig @127.0.0.11 n${i}.late.test`)).to.include("NXDOMAIN");
      expect(await openPorts("own", RESOLVER, [53])).to.deep.equal([]);
      expect(() => inside("own", `dig @${RESOLVER} +tries=1 +time=1 secret.test`)).to.throw();
      expect(queries()).to.include("n19.late.test").and.not.include("secret");
    });

    it("denies nothing in mode audit", async () => {
      cli("service update --policy-mode audit --allow-opening own");
      await eventually("the name resolves", 5_000, () => dig("own", "shop.test") === SHOP);
      await eventually("all ports are open", 5_000, async () => (await openPorts("own", SHOP)).length === 2);
    });

    it("keeps addresses open over a restart of the agent", async () => {
      const pid = cluster.agentPid("node1");
      process.kill(pid, "SIGKILL");
      await eventually("the agent has ended", 5_000, () => !isAlive(pid));
      expect(await openPorts("web", EDGE)).to.deep.equal([81]);
      await cluster.startAgent("node1");
      await eventually("DNS answers", 20_000, () => dig("web", "twin") !== "");
      expect(dig("web", "secret.test")).to.equal("");
      expect(await openPorts("web", EDGE)).to.deep.equal([81]);
    });

    it("closes an address after its TTL, except for open connections", async () => {
      await eventually(
        "it has expired",
        GRACE_SECONDS * 1_000,
        async () => (await openPorts("web", BRIEF)).length === 0,
      );
      cli("service update --allow-to-add other.test web");
      expect(await ask(lasting)).to.equal(cluster.node("node1").ipv4);
    });

    it("ends connections with their rule", async () => {
      cli("service update --allow-to-rm *.pay.test,port=81 web");
      await eventually("the connection has ended", 5_000, () => lasting.destroyed);
      expect(await openPorts("web", SHOP)).to.deep.equal([80]);
      expect(dig("web", "same.pay.test")).to.equal("");
    });
  });

  describe("published ports without a common network", () => {
    const CLIENTS = ["roamer", "bridged"];
    const WORKLOAD = /^(24[4-7]\.|fd74:7377:6172:6e:)/;
    const far = () => cluster.node("node2");
    const connectAll = (client: string): Socket[] =>
      [far().ipv4, far().ipv6].map((host) => connect(client, host, 7000));
    const answers = (sockets: Socket[]): Promise<string[]> => Promise.all(sockets.map(ask));
    const until = (client: string, wanted: RegExp) =>
      eventually(`${client} gets ${wanted}`, 10_000, async () =>
        allOf(await answers(connectAll(client)), (answer) => wanted.test(answer)),
      );
    const reports = (text: string) =>
      eventually(text, 10_000, () => cli("events --filter type=policy --no-trunc").includes(text));

    // No service uses the routing mesh yet.
    before(() => {
      cli("network create -d overlay --ipv6 plain");
      for (const name of ["here", "there"]) cli(`network create -d bridge --ipv6 ${name}`);
      create("roamer", 1, "--network plain");
      create("bridged", 1, "--network here");
      const port = "-p published=7000,target=80,mode=host";
      create("lone", 2, `--network there ${port} ${port},protocol=udp`);
      serve(netnsOf("lone"), 80);
    });

    it("keep older connections in mode audit, and end them under a rule for nodes", async () => {
      const older = CLIENTS.flatMap(connectAll);
      const seen = await answers(older);
      cli("service update --policy-mode audit --allow-from-add nodes lone");
      for (const client of CLIENTS) await until(client, WORKLOAD);
      await reports("roamer to lone on port 80/tcp passes in mode audit");
      expect(await answers(older)).to.deep.equal(seen);
      cli("service update --policy-mode enforce lone");
      for (const client of CLIENTS) await until(client, /ECONNREFUSED/);
      await eventually("they have ended", 10_000, async () => {
        await answers(older.filter(({ destroyed }) => !destroyed));
        return allOf(older, ({ destroyed }) => destroyed);
      });
    });

    it("name the denied client", async () => {
      await reports("bridged to lone on port 80/tcp is denied");
      await reports("--allow-from-add bridged,port=80 lone");
    });

    it("admit clients by name, and end the idle connections that a change forbids", async () => {
      cli("service update --allow-from-add roamer --allow-from-add bridged --allow-from-rm nodes lone");
      for (const client of CLIENTS) await until(client, WORKLOAD);
      expect(await askUdp("bridged", far().ipv4, 7000)).to.match(WORKLOAD);
      expect(cli("policy check roamer node2:7000")).to.match(/allow_from.* roamer/);
      // This process is the server, so it must not block.
      const why = ["--host", `unix:${cluster.node("node1").dir}/run/tswarm.sock`, "net", "why", "roamer", "node2:7000"];
      const { stdout } = await promisify(execFile)(join(ROOT, "bin/tsctl"), why);
      expect(stdout).to.include("allowed by allow_from roamer");
      const [kept, forbidden] = CLIENTS.map(connectAll);
      const seen = await answers([...kept, ...forbidden]);
      cli("service update --allow-from-rm bridged lone");
      await eventually("they have ended", 5_000, () => allOf(forbidden, ({ destroyed }) => destroyed));
      expect(await answers(kept)).to.deep.equal(seen.slice(0, 2));
    });

    it("leave no relayed connection hanging when the ingress network goes with the last restriction", async () => {
      cli("service update --allow-from-add bridged lone");
      await until("bridged", WORKLOAD);
      const open = CLIENTS.flatMap(connectAll);
      await answers(open);
      cli("service update --policy-rm all --allow-opening lone");
      try {
        await eventually("they have ended", 15_000, async () => {
          await answers(open.filter(({ destroyed }) => !destroyed));
          return allOf(open, ({ destroyed }) => destroyed);
        });
      } finally {
        cli("service update --allow-from-add roamer lone");
        await until("roamer", WORKLOAD);
      }
    });

    it("admit clients to a port that a server has on two addresses of its node", async () => {
      const hosts = [far().ipv4, outside(60)];
      run("ip", ["-n", far().netns, "addr", "add", `${hosts[1]}/24`, "dev", "eth0"]);
      await eventually("the address is known", 10_000, () => cli("node inspect node2").includes(hosts[1]));
      const ports = hosts.map((host) => `-p published=7002,target=80,mode=host,host_ip=${host}`);
      create("twice", 2, `--network there --allow-from roamer ${ports.join(" ")}`);
      serve(netnsOf("twice"), 80);
      for (const host of hosts) {
        await eventually(`${host} answers`, 10_000, async () =>
          WORKLOAD.test(await ask(connect("roamer", host, 7002))),
        );
        expect(await openPorts("bridged", host, [7002])).to.deep.equal([]);
      }
      cli("service rm twice");
    });

    it("let a service on the ingress network alone reach its own port", async () => {
      create("solo", 1, "-p 7001:80 --allow-from outside");
      serve(netnsOf("solo"), 80);
      for (const host of [far().ipv4, far().ipv6, cluster.node("node1").ipv4])
        expect(await openPorts("solo", host, [7001])).to.deep.equal([7001]);
    });

    it("keep connections when the last restriction is lifted", async () => {
      const open = connectAll("roamer");
      const seen = await answers(open);
      for (const name of ["solo", "lone"]) cli(`service update --policy-rm all --allow-opening ${name}`);
      await until("roamer", /^(192\.168\.|fd77:)/);
      expect(await answers(open)).to.deep.equal(seen);
    });
  });

  describe("published ports", () => {
    const SERVERS = [
      { name: "mesh", node: 2, network: "app", mode: "ingress", port: 8000, prefix: "201" },
      { name: "direct", node: 2, network: "app", mode: "host", port: 8010, prefix: "201" },
      { name: "near-mesh", node: 1, network: "local", mode: "ingress", port: 8020, prefix: "202" },
      { name: "near", node: 1, network: "local", mode: "host", port: 8030, prefix: "202" },
    ];
    const entrances = ({ mode, node }: (typeof SERVERS)[number]): string[] =>
      (mode === "host" ? [node] : [1, 2])
        .map((n) => cluster.node(`node${n}`))
        .flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);

    before(() => {
      // Its port gives it a default route over the ingress network.
      create("friend", 1, "--network app --network local -p 9000:80");
      inside("friend", "sysctl -w net.ipv4.conf.all.rp_filter=1");
      create("stranger", 1, "--network app --network local");
      for (const { name, node, network, mode, port } of SERVERS) {
        const publish = (offset: number, protocol: string): string =>
          `-p published=${port + offset},target=${80 + offset},protocol=${protocol},mode=${mode}`;
        const rules = "--allow-from friend,port=80 --allow-from friend,port=80/udp --allow-from far --allow-from nodes";
        create(
          name,
          node,
          `--network ${network} ${rules} ${publish(0, "tcp")} ${publish(1, "tcp")} ${publish(0, "udp")}`,
        );
        serve(netnsOf(name), 80, 81);
      }
      cli("network create -d overlay --ipv6 apart");
      create("far", 1, "--network apart --allow-to mesh,port=80 --allow-to direct,port=80 --allow-to nodes");
    });

    for (const server of SERVERS) {
      const { name, network, mode, port, prefix } = server;

      it(`keep the client's address in mode ${mode} on ${network}`, async () => {
        for (const host of [...entrances(server), ...(name === "direct" ? [] : ["10.202.0.1"])])
          for (const client of host === "10.202.0.1" ? ["friend"] : ["friend", name]) {
            const own = addressOf(client, isIPv6(host) ? `fd77:${prefix}:` : `10.${prefix}.`);
            const seen = [await ask(connect(client, host, port)), await askUdp(client, host, port)];
            expect(seen, `${client} to ${host}`).to.deep.equal([own, own]);
          }
      });

      it(`have the verdict of the task's address in mode ${mode} on ${network}`, async () => {
        for (const host of entrances(server)) {
          const open = (client: string): Promise<number[]> => openPorts(client, host, [port, port + 1]);
          const found = [await open("friend"), await open("stranger"), await open("far")];
          expect(found, host).to.deep.equal([[port], [], network === "app" ? [port] : []]);
        }
      });
    }

    it("leave nothing for the doctor to repair", () => {
      expect(cli("net doctor")).not.to.match(/nftables|rule|sysctl/);
    });
  });
});
