// Two servers with public addresses. Their switch is a stranger, who sees all their packets and can send its own.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { containerOf, createEchoServer } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

const NAME = "tswstranger";
const [COOKIE, ROW] = ["cookie-of-a-customer", "row-of-the-database"];
const STACK = `services:
  web:
    image: localhost/web:1
    x-ports: [shop.test:80/http]
    deploy: { placement: { constraints: [node.hostname==node2] } }
  db:
    image: localhost/cache:1
    command: [redis-server, --protected-mode, "no", --dir, /data]
    volumes: [data:/data]
    deploy: { placement: { constraints: [node.labels.db==yes] } }
  client:
    image: localhost/cache:1
    deploy: { placement: { constraints: [node.hostname==node1] } }
volumes:
  data:
`;

for (const hasTunnels of [false, true])
  describe(`a stranger between nodes ${hasTunnels ? "with" : "without"} tunnels`, function () {
    this.timeout(300_000);
    let [cluster, first, second] = [];
    const at = (line) => tsctl(first, ...line.split(" "));
    const why = (line) => {
      try {
        return at(`net why --timeout 60s ${line}`);
      } catch (error) {
        return error.stdout;
      }
    };
    const stranger = (script) => runAt(routerOf(cluster), "sh", "-ec", script);

    /** Whether a datagram in a VXLAN frame of its own making arrives in the container of node1. @param sh of the sender */
    const injects = async (sh) => {
      const { pid, address, mac } = containerOf(cluster, "node1");
      const [{ vni }] = JSON.parse(at("network inspect back"));
      const count = () => readFileSync(`/proc/${pid}/net/snmp`, "utf8").match(/^Udp: \d+ (\d+)/m)[1];
      const before = count();
      // The ping follows the frame on its way.
      await sh(`ip link add vx up type vxlan id ${vni} remote ${first.ipv4} dstport 4789
        ip addr add ${address.replace(/\d+$/, 200)}/24 dev vx; ip neigh add ${address} lladdr ${mac} dev vx
        ping -c1 -w20 ${first.ipv4}; echo x | socat -u - udp:${address}:9; ping -c1 -w20 ${first.ipv4}; ip link del vx`);
      return count() !== before;
    };

    before(async () => {
      await findCluster(NAME)?.down();
      cluster = await createCluster({ name: NAME, number: 227, nodes: 2, images: await usualArchives() });
      const hosts = await placeHosts(cluster, ["server", "server"]);
      [first, second] = hosts;
      await formCluster(cluster, 1, hasTunnels ? ["--tunnel"] : [], formOptionsOf(hosts));
      at("network create back");
      createEchoServer(cluster, "node1");
    });
    after(() => findCluster(NAME)?.down());

    it("sends no frame into a container", async () => {
      expect(await injects(stranger)).to.equal(false);
      // This shows that the frame is good. node2 has no task on that network yet.
      expect(await injects((script) => second.sh(script)), "from the address of a node").to.equal(!hasTunnels);
    });

    it(`reads ${hasTunnels ? "nothing" : "everything"} of a stack with a route and a database`, async () => {
      const [capture, stack] = ["capture", "stack.yaml"].map((name) => join(cluster.layout.dir, name));
      const [program, ...args] = routerOf(cluster).enter(
        "tcpdump",
        "-ibr0",
        "--immediate-mode",
        "-Zroot",
        `-w${capture}`,
      );
      const tcpdump = spawn(program, args);
      using _ = { [Symbol.dispose]: () => tcpdump.kill() };
      await once(tcpdump.stderr, "data");
      writeFileSync(stack, STACK);
      at("node update --label-add db=yes node2");
      at(`stack deploy -c ${stack} shop`);
      const curl = `curl -fsm3 --noproxy '*' -H Host:shop.test -H Cookie:${COOKIE} ${first.ipv4}`;
      await eventually("the route answers", 30_000, () => first.sh(curl));
      at(`exec shop_client.1 redis-cli -h db set row ${ROW}`);
      expect(at("exec shop_client.1 redis-cli -h db get row")).to.contain(ROW);
      tcpdump.kill();
      await once(tcpdump, "close");
      const bytes = readFileSync(capture);
      expect([COOKIE, ROW].filter((text) => bytes.includes(text))).to.eql(hasTunnels ? [] : [COOKIE, ROW]);
      const port = hasTunnels ? 4793 : 4789;
      expect(await stranger(`tcpdump -Zroot -nc1 -r${capture} udp port ${port}`)).not.to.equal("");
    });

    if (hasTunnels) {
      it("nodes reach only published ports in the tunnel, as net why explains", async () => {
        const { address } = JSON.parse(at("node inspect node2"))[0].tunnel;
        for (const listener of ["tcp-listen:2222,fork", "udp-recvfrom:2222,fork"])
          second.start(["socat", listener, "pipe"], "socat.log");
        await eventually("both listen", 10_000, async () => (await second.sh("ss -tuln")).split(":2222").length === 3);
        for (const port of ["2222", "2222/udp"]) {
          const output = why(`node1 ${address}:${port}`);
          expect(output, output).to.contain("carries only tswarm's own traffic");
        }
        await first.sh(`curl -fsm20 --noproxy '*' -H Host:shop.test ${address}`);
      });

      it("a volume moves directly through the tunnel", async () => {
        await second.sh(
          "nft 'table inet test { chain test { type filter hook input priority 1000; iifname tswg0 meta l4proto tcp counter; }; }'",
        );
        at("node update --label-add db=yes node1");
        at("volume move shop_data --to node1");
        expect(await second.sh("nft list table inet test")).to.match(/packets [1-9]/);
      });
    } else
      it("is named by net why if NAT gives a node's packets its address", async () => {
        const nat = `table ip test { chain test { type nat hook postrouting priority 100; ip saddr ${second.ipv4} udp dport 4789 snat to 192.0.2.254; }; }`;
        createEchoServer(cluster, "node2");
        await stranger(
          `sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.br0.send_redirects=0; nft '${nat}'`,
        );
        await second.sh(`ip route add ${first.ipv4} via 192.0.2.254`);
        expect(why("on-node2 on-node1:7")).to.match(/comes from 192.0.2.254.*node update --tunnel node2/s);
      });
  });
