// Two managers beside an etcd, with a service whose containers must never restart.
import { expect } from "chai";
import { eventually, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type ClusterEtcd, startEtcd } from "#test-cluster/harness/namespaces/etcd.ts";

export class DatastoreSite {
  cluster!: TestCluster;
  etcd!: ClusterEtcd;
  readonly #identity: { readonly name: string; readonly number: number };
  #pids: number[] = [];
  #changes = 0;

  constructor(name: string, number: number) {
    this.#identity = { name, number };
  }

  at(node: string, ...args: string[]): string {
    return tsctl(this.cluster.node(node), ...args);
  }

  /** Starts etcd, and agents that are in no cluster. */
  async start(nodes: number, flags: readonly string[] = []): Promise<void> {
    await findCluster(this.#identity.name)?.down();
    this.cluster = await createCluster({ ...this.#identity, nodes, images: await usualArchives() });
    this.etcd = await startEtcd(this.cluster, { members: 1, flags });
    await Promise.all(this.cluster.layout.nodes.map(({ name }) => this.cluster.startAgent(name)));
  }

  async form(): Promise<void> {
    const [first, second] = this.cluster.layout.nodes.map(({ ipv4 }) => ipv4);
    // Nodes are not declared down while a test has stopped their agent.
    this.at(
      "node1",
      "cluster",
      "init",
      "--trusted-network",
      `--advertise-addr=${first}`,
      "--dispatcher-heartbeat=30s",
      ...this.etcd.flags,
    );
    const token = this.at("node1", "cluster", "join-token", "--quiet", "manager").trim();
    this.at("node2", "cluster", "join", `--advertise-addr=${second}`, `--token=${token}`, `${first}:2377`);
    await this.untilHealthy();
    this.at("node2", "network", "create", "--driver", "overlay", "app");
    this.at(
      "node2",
      "service",
      "create",
      "--name=web",
      "--replicas=2",
      "--network=app",
      "--publish=8080:80",
      "localhost/web:1",
    );
    this.#pids = liveContainers(this.cluster).map(({ pid }) => pid);
    expect(this.#pids).to.have.length(2);
  }

  async untilHealthy(): Promise<void> {
    await eventually("both managers work, and both agents have a session", 15_000, () =>
      ["node1", "node2"].every(
        (node) =>
          this.at(node, "cluster", "status", "--format", "{{.ReachableVoters}}/{{.Voters}}").trim() === "2/2" &&
          JSON.parse(this.at(node, "info", "--format", "json")).state === "active",
      ),
    );
  }

  expectServing(): void {
    expect(liveContainers(this.cluster).map(({ pid }) => pid)).to.have.members(this.#pids);
    const url = `http://${this.cluster.node("node2").ipv4}:8080/`;
    for (let i = 0; i < 4; i++) this.cluster.onHost("node1", "curl", "-fsS", "--noproxy", "*", "--max-time", "10", url);
  }

  /** Also checks that this manager accepts a change. */
  async expectUndisturbed(node: string): Promise<void> {
    await eventually("a change", 10_000, () =>
      this.at(node, "node", "update", `--label-add=n=${++this.#changes}`, node),
    );
    expect(list(this.cluster, node, "service", "ps", "web").map((task) => task.DesiredState)).to.deep.equal([
      "Running",
      "Running",
    ]);
    this.expectServing();
  }
}
