// Real managers with 100 simulated agents. A large service must not keep the leader so busy that the managers elect one
// leader after the other, each of which begins with the same work. The same applies to a stack of many services.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import {
  SIMULATED_IMAGE,
  SIMULATED_ONLY,
  type SimulatedAgents,
  startSimulatedAgents,
} from "#test-cluster/release/scale/simulated-agents.ts";

const AGENTS = 100;
/** The replicas of the services by name. A service can't have more than 10,000. */
const SERVICES = { web: 5_000, api: 10_000 } as const;

const STACK_SERVICES = 1_000;

describe("a large service", function () {
  this.timeout(1_200_000);
  let cluster: TestCluster;
  let agents: SimulatedAgents;

  before(async () => {
    cluster = await startCluster("scale", 68);
    agents = await startSimulatedAgents(cluster, AGENTS);
  });
  after(async () => {
    agents?.stop();
    await cluster?.down();
  });

  const elections = (): number =>
    cluster.layout.nodes.reduce(
      (sum, { dir }) => sum + readFileSync(join(dir, "agent.log"), "utf8").split('"became leader"').length - 1,
      0,
    );
  const running = (name: string): string | undefined =>
    list(cluster, "node1", "service", "ls").find(({ Name }) => Name === name)?.Replicas;

  it("of 5,000 replicas, and then one of 10,000, are created and removed without a series of elections", async () => {
    const before = elections();
    expect(before).to.be.greaterThan(0);
    tsctl(cluster.node("node1"), "network", "create", "--driver", "overlay", "--subnet", "10.64.0.0/16", "wide");
    for (const [name, replicas] of Object.entries(SERVICES)) {
      const flags = ["--name", name, "--network", "wide", "--constraint", SIMULATED_ONLY];
      tsctl(cluster.node("node1"), "service", "create", "-d", ...flags, `--replicas=${replicas}`, SIMULATED_IMAGE);
      const began = performance.now();
      await eventually(`${name} runs`, 120_000, () => running(name) === `${replicas}/${replicas}`);
      console.log(`      measured: ${replicas} replicas run after ${Math.round(performance.now() - began)} ms`);
    }
    tsctl(cluster.node("node1"), "service", "rm", "-d", ...Object.keys(SERVICES));
    await eventually("no service is left", 120_000, () => Object.keys(SERVICES).every((name) => !running(name)));
    // On a busy machine some elections can have other reasons.
    expect(elections() - before).to.be.at.most(3);
  });

  it("or a stack of 1,000 services is deployed, updated and removed", () => {
    const file = join(cluster.node("node1").dir, "stack.json");
    const deploy = (version: string): string => {
      const service = { image: SIMULATED_IMAGE, environment: { VERSION: version }, deploy: { replicas: 0 } };
      const services = Object.fromEntries(Array.from({ length: STACK_SERVICES }, (_, i) => [`web${i}`, service]));
      const networks = { default: { ipam: { config: [{ subnet: "10.65.0.0/16" }] } } };
      writeFileSync(file, JSON.stringify({ services, networks }));
      return tsctl(cluster.node("node1"), "stack", "deploy", "--detach", "-c", file, "large");
    };
    const count = (output: string, start: string): number => output.split(`${start} service `).length - 1;
    expect(count(deploy("1"), "Creating")).to.equal(STACK_SERVICES);
    expect(count(deploy("2"), "Updating")).to.equal(STACK_SERVICES);
    expect(count(tsctl(cluster.node("node1"), "stack", "rm", "large"), "Removing")).to.equal(STACK_SERVICES);
    expect(list(cluster, "node1", "stack", "ls")).to.deep.equal([]);
  });
});
