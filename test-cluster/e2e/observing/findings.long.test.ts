// Plants faults on two nodes. `tsctl status` must show one finding for each, without being asked, and none after the repair.
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { stopped } from "#test-cluster/faults/planted/changes.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const TOOLS = "localhost/tools:1";
const table = (family: string, hook: string, rules: string): string =>
  `table ${family} planted { chain ${hook} { type filter hook ${hook} priority 0; ${rules}; }; }`;

describe("findings in a cluster", () => {
  let cluster: TestCluster;

  const must = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  /** The output of a command, whatever its exit code. */
  const output = (line: string): string => {
    try {
      return must(line);
    } catch (error) {
      const { stdout, stderr } = error as { readonly stdout: string; readonly stderr: string };
      return stdout + stderr;
    }
  };
  const problems = (): Finding[] =>
    output("status --format json")
      .trim()
      .split("\n")
      .map((line): Finding => JSON.parse(line))
      .filter(({ kind }) => kind === "wrong");
  const theProblem = (code: string): Finding => {
    const found = problems();
    expect(
      found.map((finding) => finding.code),
      JSON.stringify(found),
    ).to.eql([code]);
    return found[0]!;
  };
  const webContainer = () => {
    const [{ ID: id = "" } = {}] = list(cluster, "node1", "service", "ps", "web");
    return liveContainers(cluster).find(({ taskId }) => taskId.startsWith(id))!;
  };
  const onSwitch = (...command: string[]): string =>
    run("ip", ["netns", "exec", cluster.layout.switchNetns, ...command]);

  let repairs: (() => unknown)[] = [];
  const startContainer = (name: string, flags: string, script: string): void => {
    must(`run -d --name ${name} ${flags} ${TOOLS} sh -c`, script);
    repairs.push(() => must(`rm -f ${name}`));
  };
  const startClient = (name: string, target: string): void =>
    startContainer(
      name,
      "--network app",
      `for i in $(seq 300); do socat -u /dev/null TCP:${target},connect-timeout=1.5 & sleep 0.4; done`,
    );
  const plantRules = (at: (...command: string[]) => unknown, family: string, hook: string, rules: string): void => {
    at("nft", table(family, hook, rules));
    repairs.push(() => at("nft", `delete table ${family} planted`));
  };
  const inWeb = (...command: string[]): string => inNetworkOf(webContainer(), ...command);
  const onNode2 = (...command: string[]) => cluster.onHost("node2", ...command);
  const untilHealthy = () => eventually("nothing is wrong", 15_000, () => problems().length === 0);

  before(async () => {
    cluster = await startCluster("tswfind", 244, 2, 1);
    for (const name of ["app", "data"]) must(`network create --driver overlay --attachable ${name}`);
    const create = "service create --network app --network data --constraint";
    must(`${create} node.hostname==node2 --name web localhost/web:1`);
    must(`${create} node.hostname==node1 --name idle ${TOOLS} sleep infinity`);
  });
  afterEach(async () => {
    for (const repair of repairs) repair();
    repairs = [];
    await untilHealthy();
  });
  after(() => cluster?.down());

  it("one manager is only advice", () =>
    expect(must("status")).to.match(/^Nothing is wrong.*\n\nAdvice:\n {2}The cluster depends on one manager\n/));

  it("a standalone server that refuses two standalone clients", () => {
    startContainer("shy", "--network app", "socat TCP-LISTEN:5432,bind=127.0.0.1,fork PIPE");
    for (const name of ["one", "two"]) startClient(name, "shy:5432");
    const { text, affected } = theProblem("connections_failing");
    expect(text).to.include("127.0.0.1");
    expect(affected).to.eql(["one → shy:5432", "two → shy:5432"]);
    for (const name of ["shy", "one"]) {
      const described = must(`describe container ${name}`);
      expect(described).to.match(/FAILED +networking/);
      expect(described.split(text)).to.have.length(2);
    }
  });

  it("a rule in a server, until it is removed", async () => {
    startClient("one", "web:80");
    plantRules(inWeb, "ip", "input", "drop");
    await sleep(15_000);
    const { text } = theProblem("connections_failing");
    expect(text).to.include("planted");
    expect(must("describe service web").split("planted")).to.have.length(output("status").split("planted").length);
    repairs.pop()!();
    await untilHealthy();
  });

  for (const [what, rules] of [
    ["ignores pings", "icmp type echo-request drop"],
    ["accepts only its port", "ct state established accept; iif lo accept; tcp dport 80 accept; drop"],
    ["limits pings", "icmp type echo-request limit rate over 5/second drop"],
  ] as const)
    it(`a server that ${what} raises no alarm`, async () => {
      plantRules(inWeb, "ip", "input", rules);
      // Nodes report a container that has been silent for 10 s.
      await sleep(18_000);
      expect(problems()).to.eql([]);
      expect(must("net matrix")).to.match(/^0 wrong/m);
      expect(must("net doctor")).not.to.include("problem");
    });

  it("a firewall that blocks the overlay", async () => {
    startClient("one", "web:80");
    plantRules(onNode2, "ip", "input", "udp dport 4789 drop");
    await eventually("a node reports it", 40_000, () => output("net doctor").includes("don't reach node"));
    const { text, affected } = theProblem("path_lost");
    expect(text).to.include("planted");
    expect(affected).to.include("one → web:80");
    expect(output("net matrix")).to.match(/^1 problem:\n\n.*planted/);
  });

  it("loss between the nodes", () => {
    plantRules(onSwitch, "bridge", "forward", "udp dport 4789 numgen random mod 100 < 20 drop");
    expect(theProblem("packets_lost").args.nodes).to.eql(["node1", "node2"]);
  });

  it("an MTU hole", () => {
    plantRules(onSwitch, "bridge", "forward", "udp dport 4789 ip length > 1300 drop");
    expect(theProblem("mtu_hole").args).to.include({ bytes: 1_250 });
  });

  it("a stopped server", async () => {
    repairs.push(await stopped("web.1")(cluster));
    expect(theProblem("server_hung").args).to.eql({ task: "web.1" });
  });

  it("a paused container", async () => {
    startContainer("cache", "--network app", "socat TCP-LISTEN:6379,fork PIPE");
    must("exec cache socat -u /dev/null TCP:127.0.0.1:6379,retry=10");
    must("pause cache");
    expect(theProblem("server_hung").text).to.include("paused");
    must("unpause cache");
    await untilHealthy();
  });

  it("a dead resolver, after a single lookup", () => {
    startContainer("one", "--network app --dns 127.0.0.9", "sleep 100");
    output("exec one socat -u /dev/null TCP:api.example.test:80");
    expect(theProblem("resolver_dead").args).to.deep.include({ resolvers: ["127.0.0.9"], owner: "one" });
  });

  it("an injected fault, with the failures that it causes", () => {
    startClient("one", "web:80");
    must("net fault add --from one --to web --partition --for 1m");
    const { command, affected } = theProblem("fault_injected");
    expect(affected).to.include("one → web:80");
    must(command.replace("tsctl ", ""));
  });

  it("drift that was repaired twice is no problem", () => {
    for (const mtu of ["1300", "1350"]) {
      inWeb("ip", "link", "set", "eth0", "mtu", mtu);
      output("net doctor --repair");
    }
    expect(must("net doctor")).to.include("recently repaired");
    expect(problems()).to.eql([]);
  });

  it("a task without a node has a remedy for its reason", () => {
    must(`service create -d --name picky --constraint node.hostname==node9 ${TOOLS} sleep infinity`);
    repairs.push(() => must("service rm picky"));
    expect(theProblem("task_pending").command).to.match(/--constraint-rm '?node\.hostname==node9'? picky$/);
  });
});
