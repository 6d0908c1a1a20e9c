// Machines outside of the cluster dial node2 with wg-quick and the printed files. The servers and the manager are on node1.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { newWireGuardKey, wireGuardPublicKey } from "#base/node/wireguard-key.ts";
import { eventually, list, ROOT, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import {
  createNamespace,
  createRouter,
  INTERNET,
  OUTSIDE_NAME,
  routerOf,
  runAt,
  startRouter,
} from "#test-cluster/release/hosts/outside.ts";

const ON_NODE1 = "deploy: { placement: { constraints: [node.hostname==node1] } }";
const STACK = `
services:
  db:
    image: localhost/postgres:1
    command: [sh, -c, "initdb -N /data/db && echo host all all all trust >>/data/db/pg_hba.conf && exec postgres -D /data/db -h '*'"]
    networks: [back]
    ${ON_NODE1}
  web: { image: "localhost/web:1", networks: [back], ${ON_NODE1} }
  site: { image: "localhost/web:1", networks: [front], ${ON_NODE1} }
networks:
  back: { internal: true, ipam: { config: [{ subnet: 10.81.0.0/24 }] } }
  front: { enable_ipv6: true, ipam: { config: [{ subnet: 10.82.0.0/24 }] } }
`;
const QUERY = "PGCONNECT_TIMEOUT=3 psql -U postgres -Atc \"SELECT repeat('x', 100000)\" -h";
const GET = "curl -sS -m 2 --noproxy '*'";

/** Runs a script on a client's machine. */
type Machine = (script: string) => string;

const succeeds = (machine: Machine, script: string): boolean =>
  machine(`if ${script} >/dev/null 2>&1; then echo yes; fi`).includes("yes");

const setting = (file: string, key: string): string => new RegExp(`^${key} = (.*)`, "m").exec(file)![1]!;

describe("VPN clients", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let laptop: Machine;
  let phone: Machine;
  let laptopFile: string;
  const dialled: Machine[] = [];
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const refusal = (line: string): string => refused(cluster, "node1", ...line.split(" "));
  const onGateway = (script: string): string => cluster.onHost("node2", "sh", "-ec", script);
  const hubPath = (): string => join(cluster.node("node2").dir, "run/netns/vpn");
  const inHub = (command: string): string => onGateway(`nsenter --net=${hubPath()} ${command}`);
  const states = (): string[] => list(cluster, "node1", "vpn", "ls").map(({ Name, State }) => `${Name} ${State}`);
  const lanAddress = (last: number): string => cluster.node("node1").ipv4.replace(/\d+$/, `${last}`);
  const reachesDb = (): Promise<boolean> =>
    eventually("the laptop reaches the database", 20_000, () => laptop(`${QUERY} db`).length >= 100_000);
  const stopAgent = async (node: string): Promise<void> => {
    cluster.onHost(node, "kill", `${cluster.agentPid(node)}`);
    await eventually("the agent has ended", 10_000, () => cluster.agentPid(node) === 0);
  };
  const connectGateway = (): void => {
    const file = join(cluster.layout.dir, "resolv.conf");
    writeFileSync(file, `nameserver ${INTERNET[4]}\n`);
    onGateway(`ip route replace default via ${lanAddress(254)}; mount --bind ${file} /etc/resolv.conf`);
  };
  const expectNoVpn = (): void => {
    expect(states()).to.deep.equal([]);
    expect(onGateway(`test ! -e ${hubPath()}; ip link; nft list ruleset`)).not.to.match(/tswg1|4794|vpn_/);
  };

  /** Each machine has its own resolv.conf, and its own folder for the socket of wireguard-go. */
  const dial = async (file: string): Promise<Machine> => {
    const holder = await createNamespace(cluster);
    const port = `client${dialled.length}`;
    const dir = join(cluster.layout.dir, port);
    mkdirSync(dir);
    writeFileSync(join(dir, "wg0.conf"), file, { mode: 0o600 });
    writeFileSync(join(dir, "resolv.conf"), "");
    writeFileSync(join(dir, "resolvconf"), `#!/bin/sh\ncat >${dir}/resolv.conf\n`, { mode: 0o755 });
    const plug = `ip link add ${port} type veth peer name eth0 netns ${holder}; ip link set ${port} master br0 up`;
    await runAt(routerOf(cluster), "sh", "-ec", plug);
    const prepare = `mount --bind ${dir} /run/wireguard; mount --bind ${dir}/resolv.conf /etc/resolv.conf; PATH=${dir}:$PATH`;
    const machine: Machine = (script) =>
      run("nsenter", [`--net=/proc/${holder}/ns/net`, "unshare", "--mount", "sh", "-ec", `${prepare}; ${script}`]);
    dialled.push(machine);
    machine(
      `ip link set eth0 up; ip addr add ${lanAddress(100 + dialled.length)}/24 dev eth0; wg-quick up ${dir}/wg0.conf`,
    );
    return machine;
  };

  before(async () => {
    cluster = await startCluster("vpn", 233, 2, 1);
    loadImages(cluster, [testImages.find(({ name }) => name.includes("postgres"))!.archive]);
    // Otherwise the router would take the MAC of a new port.
    await runAt(routerOf(cluster), "ip", "link", "set", "br0", "address", "02:00:00:00:00:fe");
    await createRouter(cluster);
    startRouter(cluster);
    connectGateway();
    const stack = join(cluster.layout.dir, "shop.yaml");
    writeFileSync(stack, STACK);
    at(`stack deploy -c ${stack} shop`);
    at(`node update --public-addr ${cluster.node("node2").ipv4} node2`);
  });
  after(async () => {
    for (const machine of dialled) succeeds(machine, "ip link del wg0");
    await cluster?.down();
  });

  const ADD_LAPTOP = "vpn add laptop --node node2 --network shop_back --allow-to db,port=5432";

  it("leave nothing behind if the port is taken", async () => {
    const script = `require("dgram").createSocket("udp4").bind(4794, console.log); process.stdin.on("end", process.exit).resume()`;
    const [program, ...args] = cluster.command("node2", process.execPath, "-e", script);
    const holder = spawn(program!, args);
    await once(holder.stdout, "data");
    try {
      expect(refusal(ADD_LAPTOP)).to.match(/--node: .*4794\/udp .* in use by .*Free that port/s);
    } finally {
      holder.stdin.end();
      await once(holder, "exit");
    }
    expectNoVpn();
  });

  it("reach PostgreSQL by name on another node, on an internal network", async () => {
    laptopFile = at(ADD_LAPTOP);
    laptop = await dial(laptopFile);
    await reachesDb();
    laptop(`${QUERY} db.shop_back.internal`);
    expect(laptop("dig +tcp +short shop_db.shop_back.internal")).to.match(/^10\.81\.0\./);
    expect(states()).to.deep.equal(["laptop ready"]);
    expect(laptop(`dig +short ${OUTSIDE_NAME}`)).to.include(INTERNET[4]);
    expect(at("ps --all")).not.to.include("laptop");
  });

  it("keep their private key from the cluster", () => {
    const privateKey = setting(laptopFile, "PrivateKey");
    const folders = cluster.layout.nodes.map(({ dir }) => dir);
    const filesWith = (text: string): string =>
      String(spawnSync("grep", ["-rlF", "-D", "skip", "--exclude-dir=images", "-e", text, ...folders]).stdout);
    expect(filesWith(wireGuardPublicKey(privateKey))).not.to.equal("");
    expect(filesWith(privateKey)).to.equal("");
  });

  it("follow their own policy and that of the server", async () => {
    expect(() => laptop(`${GET} web`)).to.throw(/Failed to connect/);
    at("update --allow-to-add shop_web,port=80 laptop");
    await eventually("the new rule applies", 5_000, () => succeeds(laptop, `${GET} web`));
    at("service update --allow-from-add shop_db shop_web");
    await eventually("the server denies", 5_000, () => !succeeds(laptop, `${GET} web`));
    at("service update --allow-from-add laptop shop_web");
    await eventually("the server allows", 5_000, () => succeeds(laptop, `${GET} web`));
    at("update --allow-to-rm shop_web laptop");
  });

  it("are explained by net why, and cause no finding", () => {
    for (const name of ["db", "db.shop_back.internal"])
      expect(at(`net why laptop ${name}:5432`))
        .to.include("allowed by allow_to")
        .and.include("tunnel was not tested");
    expect(() => at("net why laptop web:80"))
      .to.throw()
      .with.property("stdout")
      .that.includes("tsctl update --allow-to-add shop_web,port=80 laptop");
    expect(at("status")).to.include("Nothing is wrong. 2 nodes, 3 services, 3 tasks.");
    for (const line of ["exec laptop ls", "kill laptop"]) expect(refusal(line)).to.include("is a VPN client");
  });

  it("reach two networks, and appear in flows and captures", async () => {
    const networks = "--network shop_back --network shop_front";
    const tablet = await dial(at(`vpn add tablet --node node2 ${networks} --allow-to db --allow-to site`));
    const requests = `${QUERY} db && ${GET} site`;
    await eventually("the tablet reaches both", 10_000, () => tablet(requests));
    const pid = tablet(`(for i in $(seq 200); do ${requests}; sleep 0.2; done) >/dev/null 2>&1 & echo $!`);
    try {
      const flows = at("net flows");
      expect(flows).to.match(/tablet .*shop_db.*5432/);
      expect(flows).to.match(/tablet .*shop_site.*80/);
      expect(at("net capture tablet --duration 3s")).to.match(/198\.18\..*10\.82\.0\./);
    } finally {
      process.kill(Number(pid));
      at("vpn rm tablet");
    }
  });

  it("get a finding if the firewall of their node blocks them", async () => {
    onGateway("nft 'table inet test { chain in { type filter hook input priority 0; udp dport 4794 drop; }; }'");
    try {
      await eventually("there is a finding", 20_000, () =>
        expect(() => at("status"))
          .to.throw()
          .with.property("stdout")
          .that.matches(/VPN clients.*udp dport 4794 accept/s),
      );
    } finally {
      onGateway("nft delete table inet test");
    }
  });

  it("are refused with a wrong key, and for users who are no admins", () => {
    const add = "vpn add other --node node2 --network shop_back --allow-to db";
    expect(refusal(`${add} --public-key abc`)).to.match(/--public-key: .*wg pubkey/s);
    expect(refusal(`${add} --public-key ${setting(laptopFile, "PublicKey")}`)).to.include("the key of the node");
    const token = at("user create ci --role deployer --stack shop").trim();
    const asDeployer = [`TSWARM_TOKEN=${token}`, `TSWARM_HOST=${cluster.node("node1").ipv4}:2377`, `${ROOT}/bin/tsctl`];
    expect(() => cluster.onHost("node1", "env", ...asDeployer, ...add.split(" "))).to.throw(/admin/);
    expect(refused(cluster, "node2", ...add.split(" "))).to.include("manager");
    expect(refused(cluster, "node2", "update", "--allow-to-add", "shop_web", "laptop")).to.include("no container");
    expect(states()).to.deep.equal(["laptop ready"]);
  });

  it("survive a restart of the agent, deleted links, a stop and a power loss", async () => {
    const link = inHub("ip link show tswg1");
    await stopAgent("node2");
    await reachesDb();
    await cluster.startAgent("node2");
    await reachesDb();
    await eventually("the doctor finds nothing", 10_000, () => at("net doctor"));
    expect(inHub("ip link show tswg1")).to.equal(link);
    inHub("ip link del tswg1");
    await reachesDb();
    inHub(`ip link del ${/tsv\w+/.exec(inHub("ip link"))![0]}`);
    await reachesDb();
    at("stop laptop");
    expect(succeeds(laptop, "dig +time=1 +tries=1 db")).to.equal(false);
    at("start laptop");
    await reachesDb();
    await cluster.kill("node2");
    await cluster.boot("node2");
    connectGateway();
    await cluster.startAgent("node2");
    await reachesDb();
  });

  it("work with tunnels between the nodes", async () => {
    at("node update --tunnel node2");
    await reachesDb();
  });

  it("reach only their networks, even with an open policy and a route for everything", async () => {
    const key = newWireGuardKey();
    const open = "--allow-to 0.0.0.0/0 --allow-to nodes --allow-to outside";
    const file = at(`vpn add phone --node node2 --network shop_front ${open} --public-key ${wireGuardPublicKey(key)}`);
    phone = await dial(file.replace(/^#.*/m, `PrivateKey = ${key}`));
    await eventually("the phone reaches its server", 10_000, () => succeeds(phone, `${GET} site`));
    expect(phone("dig +short AAAA site.shop_front.internal; dig +short db.shop_back.internal").trim()).to.equal("");
    const server = cluster.node("node1").ipv4;
    phone(`wg set wg0 peer ${setting(file, "PublicKey")} allowed-ips 0.0.0.0/0
      ip route add default dev wg0; ip route add ${server} dev wg0`);
    const addressesIn = (text: string): string[] => [...text.matchAll(/(?<=inet )[\d.]+/g)].map(String);
    const ofHost = addressesIn(onGateway("ip addr show scope global"));
    const closed = [
      ...ofHost.filter((address) => address !== cluster.node("node2").ipv4),
      ...addressesIn(inHub("ip addr show scope global")),
      ...addressesIn(laptop("ip addr show wg0")),
      laptop("dig +short tasks.db.shop_back.internal").trim(),
      ...[server, INTERNET[4], "10.82.0.1"],
    ];
    onGateway(`ping -c1 ${INTERNET[4]}`);
    phone("ping -c1 site");
    expect(closed.filter((address) => succeeds(phone, `ping -c1 -W1 ${address}`))).to.deep.equal([]);

    // VXLAN gets no answer, so the receiver counts.
    const count =
      "add table ip seen; add chain ip seen in { type filter hook prerouting priority -500; }; add rule ip seen in udp dport 4789 udp length 9 counter";
    cluster.onHost("node1", "nft", count);
    const send = `bash -c 'echo >/dev/udp/${server}/4789'`;
    phone(`${send}; ping -c1 site; ip route del ${server}; ${send}; ping -c1 ${server}`);
    expect(cluster.onHost("node1", "nft", "list table ip seen")).to.include("packets 1 ");
  });

  it("stay during a prune and a drain, and keep their networks from being removed", async () => {
    at("system prune --force");
    at("node update --availability drain --allow-downtime node2");
    expect(refusal("stack rm shop")).to.match(/tsctl vpn rm (laptop|phone)/);
    await reachesDb();
    at("node update --availability active node2");
  });

  it("get nothing through after their removal", () => {
    const address = phone("dig +short site.shop_front.internal").trim();
    phone(`${GET} ${address}`);
    at("vpn rm phone");
    expect(succeeds(phone, `${GET} ${address}`)).to.equal(false);
    expect(inHub("wg show tswg1 peers").trim().split("\n")).to.have.length(1);
    laptop(`${QUERY} db`);
  });

  it("expire without managers and agents", async () => {
    const guest = await dial(at("vpn add guest --node node2 --network shop_front --allow-to site --expires 30s"));
    const address = guest("dig +short site.shop_front.internal").trim();
    for (const node of ["node1", "node2"]) await stopAgent(node);
    guest(`${GET} ${address}`);
    await eventually("the access has ended", 30_000, () => !succeeds(guest, `${GET} ${address}`));
    expect(succeeds(guest, "dig +time=2 +tries=1 site.shop_front.internal")).to.equal(false);
    await cluster.startAgent("node2");
    await eventually("the key is gone", 10_000, () => !inHub("wg show tswg1 peers").trim().includes("\n"));
    await reachesDb();
    await cluster.startAgent("node1");
    await eventually("the manager answers", 20_000, () => states().join() === "guest expired,laptop ready");
    await eventually("a prune removes it", 10_000, () => at("container prune --force") !== "" && states().length === 1);
  });

  it("don't get their access back if they were removed while their node was away", async () => {
    await stopAgent("node2");
    expect(refusal("vpn rm laptop")).to.include("has not confirmed");
    await cluster.startAgent("node2");
    await eventually("the client is gone", 20_000, () => states().length === 0);
    expectNoVpn();
    expect(onGateway("ss -uln")).not.to.include("4794");
  });

  it("end with their node", async () => {
    laptop = await dial(at(ADD_LAPTOP));
    await reachesDb();
    const address = laptop("dig +short db.shop_back.internal").trim();
    at("node rm --force node2");
    await eventually("the access has ended", 10_000, () => !succeeds(laptop, `${QUERY} ${address}`));
    expect(states()).to.deep.equal(["laptop node removed"]);
    at("vpn rm laptop");
    laptop = await dial(at(ADD_LAPTOP.replace(" --node node2", "")));
    await reachesDb();
  });
});
