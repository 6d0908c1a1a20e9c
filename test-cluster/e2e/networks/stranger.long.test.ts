// Two servers with public addresses. Their switch is a stranger, who sees all their packets and can send its own.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { PASSWORD, s3Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import { memoryHolds } from "#test-cluster/e2e/security/memory-holds.ts";
import { containerOf, createEchoServer } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

const NAME = "tswstranger";
const [COOKIE, ROW, VARIABLE] = ["cookie-of-a-customer", "row-of-the-database", "variable-of-a-service"];
const COUNT_TUNNEL_TCP =
  "table inet count { chain in { type filter hook input priority 1000; iifname tswg0 meta l4proto tcp counter; }; }";
/** Of the storage for backups, which the test runs on node1. */
const STORAGE_PORT = 9000;
const STACK = `services:
  web:
    image: localhost/web:1
    x-ports: [shop.test:80/http]
    ports: ["8080:80"]
    deploy: { placement: { constraints: [node.hostname==node2] } }
  db:
    image: localhost/cache:1
    command: [redis-server, --protected-mode, "no", --dir, /data]
    ports: ["6379:6379"]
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
      const storage = await s3Storage({ ...cluster, node: () => first }, "node1");
      at(`secret create restic ${storage.secretFile}`);
      at(`cluster update --backup-repository ${storage.url} --backup-secret restic`);
      createEchoServer(cluster, "node1");
    });
    after(() => findCluster(NAME)?.down());

    it("sends no frame into a container", async () => {
      expect(await injects(stranger)).to.equal(false);
      // This shows that the frame is good. node2 has no task on that network yet.
      expect(await injects((script) => second.sh(script)), "from the address of a node").to.equal(!hasTunnels);
    });

    it(`reads ${hasTunnels ? "nothing" : "everything"} of a stack that is deployed, updated, saved and moved`, async () => {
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
      at("exec shop_client.1 redis-cli -h db save");
      at(`service update --env-add KEY=${VARIABLE} shop_db`);
      at("backup now");
      at("node update --label-add db=yes node1");
      await second.sh(`nft '${COUNT_TUNNEL_TCP}'`);
      at("volume move shop_data --to node1");
      if (hasTunnels) expect(await second.sh("nft list table inet count"), "the move").to.match(/packets [1-9]/);
      expect(at("exec shop_client.1 redis-cli -h db get row")).to.contain(ROW);
      tcpdump.kill();
      await once(tcpdump, "close");
      const bytes = readFileSync(capture);
      expect([COOKIE, ROW, VARIABLE, PASSWORD].filter((text) => bytes.includes(text))).to.eql(
        hasTunnels ? [] : [COOKIE, ROW],
      );
      const port = hasTunnels ? 4793 : 4789;
      expect(await stranger(`tcpdump -Zroot -nc1 -r${capture} udp port ${port}`)).not.to.equal("");
    });

    it("finds only the managers' port, routes and ordinary published ports, over IPv4 and IPv6", async () => {
      await stranger("ip addr add 2001:db8::254/64 dev br0 nodad");
      for (const [i, host] of [first, second].entries()) {
        const ipv6 = `2001:db8::${i + 1}`;
        await host.sh(`ip addr add ${ipv6}/64 dev eth0 nodad`);
        for (const address of [host.ipv4, ipv6]) {
          const scan = await stranger(`python3 ${ROOT}/test-cluster/e2e/security/scan-ports.py ${address}`);
          const open = scan.trim().split("\n").map(Number);
          const own = address === first.ipv4 ? [2377, STORAGE_PORT] : [];
          expect(open, address).to.have.members([80, 443, 8080, ...own]);
        }
        // Open UDP ports send no answer, so the host lists them. The first test sends frames to that of VXLAN.
        const udp = (await host.sh("ss -Huln")).matchAll(/(?:0\.0\.0\.0|\*|\[::\]|192\.0\.2\.\d+):(\d+)/g);
        expect([...new Set(udp.map(([, port]) => port))]).to.have.members(hasTunnels ? ["4789", "4793"] : ["4789"]);
      }
      expect(await first.sh(`echo PING | socat -t5 - tcp:${second.ipv4}:6379`), "from a node").to.contain("PONG");
    });

    if (hasTunnels) {
      it("with root on the worker, finds no password of the backups in its memory or files", () => {
        const filesHold = ({ dir }) => spawnSync("grep", ["-rqsF", "-Dskip", PASSWORD, dir]).status === 0;
        expect([memoryHolds(cluster.agentPid("node2"), PASSWORD), filesHold(second)]).to.eql([false, false]);
        // This shows that the searches work.
        expect(memoryHolds(cluster.managerPid("node1"), PASSWORD)).to.equal(true);
        expect(filesHold(cluster.layout)).to.equal(true);
      });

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
