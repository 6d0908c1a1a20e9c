// Runs commands against a real manager in this process, to check that it accepts their requests.
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import type { Control } from "#client/connection.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient } from "#proto/rpc/client.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl network with a manager", () => {
  let manager: TestManager;
  let control: Control;
  let stopLoop = () => {};
  const run = (line: string, options: FakeOptions = {}) =>
    tsctl(new FakeCluster(), line.split(" "), { ...options, control });
  const inspect = async (name: string) => JSON.parse((await run(`network inspect -v ${name}`)).out)[0];
  before(async () => {
    manager = await startTestManager();
    const { replicated } = manager;
    const loop = createLeaderLoop({ replicated, clock: realClock, logger: silentLogger });
    loop.start();
    stopLoop = () => loop.stop();
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
    await untilOnIngress();
  });
  /** Waits until every node has an address on the network. */
  const untilOnIngress = async (): Promise<void> => {
    const { state } = manager.replicated;
    const isOn = (): boolean => {
      const id = state.ingressNetwork()?.id;
      return id !== undefined && [...state.all("node")].every((node) => node.ingress?.networkId === id);
    };
    while (!isOn()) await new Promise((next) => setTimeout(next, 5));
  };
  after(() => {
    stopLoop();
    manager.close();
  });

  it("shows the networks of a new cluster, with an address on the ingress network for each node", async () => {
    const { out } = await run("network ls --format {{.Name}}:{{.Driver}}:{{.Subnets}}");
    expect(out).to.match(
      /^bridge:bridge:172\.17\.0\.0\/16\nhost:host:\ningress:overlay:198\.19\.0\.0\/16,fd\S+::\/64\nnone:null:\n$/,
    );
    const { peers, usage } = await inspect("ingress");
    expect(peers.map((p: { hostname: string; ipv4: string }) => [p.hostname, p.ipv4])).to.deep.equal([
      ["alpha", "198.19.0.2"],
      ["beta", "198.19.0.3"],
    ]);
    expect(usage[0]).to.include({ used: 3, size: 65_534, free: 65_531 });
    expect(usage[1]).to.include({ used: 3, size: Number.MAX_SAFE_INTEGER });
  });

  it("lists the addresses of the nodes, which only the ingress network has", async () => {
    const { nodes, peers } = await inspect("ingress");
    expect(nodes).to.deep.equal([
      { nodeId: "m1", ipv4: "198.19.0.2", ipv6: peers[0].ipv6 },
      { nodeId: "w1", ipv4: "198.19.0.3", ipv6: peers[1].ipv6 },
    ]);
    expect((await run("network inspect -f {{.Nodes}} bridge")).out).to.equal("[]\n");
  });

  it("supports all filters that the help names, and lists them if another one is used", async () => {
    for (const line of ["node ls", "network ls", "service ls", "ps", "node ps alpha", "stack services x"]) {
      const { out } = await run(`${line} --help`);
      const keys = /filter by (.*?) \(repeatable\)/
        .exec(out.replace(/\s+/g, " "))![1]!
        .replace(/ \([^)]*\)/g, "")
        .split(", ");
      expect(keys).to.include("name");
      for (const key of keys)
        expect((await run(`${line} --filter ${key}=x`)).err, `${line} ${key}`).to.match(
          /^$|no stack|no task "x"|no value "x"/,
        );
      const { err } = await run(`${line} --filter colour=red`);
      expect(err).to.match(/^tsctl: --filter: there is no filter "colour". Use id, name/);
      expect(keys.every((key) => err.includes(key))).to.equal(true);
    }
  });

  it("creates, extends, prunes and removes networks, also from config-only networks", async () => {
    const lines = [
      "network create --subnet 10.77.0.0/24 --label a=b --opt mtu=1400 back",
      "network update --subnet-add 10.78.0.0/24 --gateway 10.78.0.254 --label-add c=d --label-rm a back",
      "network create --config-only --ipv6 --opt mtu=1300 template",
      "network create --config-from template made",
      "network create -d macvlan --opt parent=eth0 --ip-range 192.0.2.128/25 --subnet 192.0.2.0/24 lan",
    ];
    for (const line of lines) expect(await run(line), line).to.include({ code: 0, err: "" });
    const back = await inspect("back");
    expect(back.subnets.map((s: { gateway: string }) => s.gateway)).to.deep.equal(["10.77.0.1", "10.78.0.254"]);
    expect(back.spec.annotations.labels).to.deep.equal({ c: "d" });
    expect(back.mtu).to.equal("1400");
    expect((await inspect("made")).subnets).to.have.length(2);
    const refused = await run("network update --subnet-add 10.77.0.0/16 back");
    expect(refused.err).to.contain("--subnet-add: 10.77.0.0/16 overlaps 10.77.0.0/24 of the same network");
    expect(refused.code).to.equal(1);
    const pruned = await run("network prune -f");
    expect(pruned.out).to.equal("Deleted Networks:\nback\nlan\nmade\n");
    expect((await run("network rm template")).code).to.equal(0);
    expect((await run("network rm ingress", { input: "y\n" })).code).to.equal(0);
    expect((await run("network create --ingress --subnet 10.200.0.0/24 mesh")).code).to.equal(0);
    await untilOnIngress();
    expect((await inspect("mesh")).peers.map((n: { ipv4: string }) => n.ipv4)).to.deep.equal([
      "10.200.0.2",
      "10.200.0.3",
    ]);
  });

  it("shows the services and containers on a network", async () => {
    const lines = [
      "network create --subnet 10.79.0.0/24 --attachable who",
      "service create -d --name web --network name=who,alias=www --publish 8080:80 localhost/web:1",
    ];
    for (const line of lines) expect(await run(line), line).to.include({ code: 0 });
    const hasAddress = () => [...manager.replicated.state.all("service")].some(({ vips }) => vips.length > 0);
    for (let i = 0; i < 1_000 && !hasAddress(); i++) await new Promise((next) => setTimeout(next, 5));
    const { out } = await run("network inspect --pretty who");
    expect(out)
      .to.match(/^Name: +who$/m)
      .and.match(/^ {2}10\.79\.0\.0\/24, gateway 10\.79\.0\.1, \d+ of 25\d addresses used$/m);
    expect(out).to.match(/^web +www +10\.79\.0\.\d+ +\*:8080->80\/tcp$/m);
    for (const [line, flag] of [
      ["service create --network nosuch localhost/web:1", "--network"],
      ["service update --network-add nosuch web", "--network-add"],
      ["run --node alpha --network nosuch localhost/web:1", "--network"],
    ] as const)
      expect((await run(line)).err).to.match(new RegExp(`^tsctl: ${flag}: there is no network "nosuch"`));
    expect((await run("exec web sh")).err).to.equal(
      "tsctl: task: web.1 is not running. Find a running one with `tsctl service ps web`.\n",
    );
    expect((await run("service ps --filter current-state=failed -q web")).out).to.equal("");
  });
});
