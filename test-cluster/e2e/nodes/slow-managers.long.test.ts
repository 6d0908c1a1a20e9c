// Commands while managers are killed or frozen.
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { allOf, eventually, list, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const NODES = ["node1", "node2", "node3"];

describe("commands while managers fail", () => {
  let cluster: TestCluster;
  let changes = 0;
  const output = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args)).stdout;
  const tsctlAt = (node: string, ...args: string[]): Promise<string> =>
    output(join(ROOT, "bin/tsctl"), "--host", `unix:${cluster.node(node).socket}`, ...args);

  const deploy = (node: string): Promise<string> => {
    const file = join(cluster.layout.dir, "stack.json");
    const web = { image: "localhost/web:1", deploy: { replicas: 0, labels: { change: String(++changes) } } };
    writeFileSync(file, JSON.stringify({ services: { web } }));
    return tsctlAt(node, "stack", "deploy", "-c", file, "shop");
  };
  /** This and the next fail if they are applied twice, because the name is taken. */
  const createNetwork = (node: string): Promise<string> => tsctlAt(node, "network", "create", `n${++changes}`);
  const createDockerConfig = (node: string): Promise<string> =>
    output(
      "curl",
      ...["-sS", "--fail-with-body", "--unix-socket", join(cluster.node(node).dir, "run/docker.sock")],
      ...["--json", JSON.stringify({ Name: `c${++changes}`, Data: "eA==" }), "http://node/configs/create"],
    );

  /** Waits until all managers are reachable. */
  const roles = (): Promise<{ leader: string; follower: string }> =>
    eventually("all managers are reachable", 20_000, () => {
      const rows = list(cluster, "node1", "node", "ls");
      const leader = rows.find(({ ManagerStatus }) => ManagerStatus === "Leader")?.Hostname;
      const isWhole = allOf(rows, ({ ManagerStatus }) => ManagerStatus !== "Unreachable");
      return isWhole && leader !== undefined && { leader, follower: NODES.find((node) => node !== leader)! };
    });

  /** Sends the signal between deployments, while other changes are made without a pause. */
  const changeDuring = async (node: string, victim: string, signal: "SIGKILL" | "SIGSTOP"): Promise<void> => {
    const pid = cluster.managerPid(victim);
    let isSent = false;
    let isOver = false;
    const repeat = async (change: (node: string) => Promise<string>): Promise<void> => {
      while (!isOver) await change(node);
    };
    const deployAround = async (): Promise<void> => {
      for (const _ of [1, 2]) await deploy(node);
      isSent = process.kill(pid, signal);
      for (const _ of [1, 2]) await deploy(node);
      isOver = true;
    };
    try {
      await Promise.all([
        deployAround(),
        repeat(createNetwork),
        repeat(createDockerConfig),
        repeat(createDockerConfig),
      ]);
    } finally {
      isOver = true;
      if (isSent && signal === "SIGSTOP") process.kill(pid, "SIGCONT");
    }
  };

  before(async () => {
    cluster = await startCluster("saslow", 142);
  });
  after(() => cluster?.down());

  for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
    it(`succeed on a follower if the leader gets ${signal}`, async () => {
      for (const _ of [1, 2]) {
        const { leader, follower } = await roles();
        await changeDuring(follower, leader, signal);
      }
    });

    it(`succeed on the leader's node if its manager gets ${signal}`, async () => {
      const { leader } = await roles();
      await changeDuring(leader, leader, signal);
    });
  }

  it("are answered on a node whose manager is frozen", async () => {
    const { follower } = await roles();
    const pid = cluster.managerPid(follower);
    process.kill(pid, "SIGSTOP");
    try {
      expect(await tsctlAt(follower, "service", "ls")).to.include("shop_web");
      expect(cluster.managerPid(follower)).to.equal(pid);
    } finally {
      process.kill(pid, "SIGCONT");
    }
  });
});
