// Tests volumes that several containers use.
import { expect } from "chai";
import { exec, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";

describe("volumes of a node", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args).trim();

  before(async () => {
    cluster = await sharedCluster(1);
  });

  it("get the files of a later container's image, which a running container sees", () => {
    at("run", "-d", "--name", "server", "-v", "static:/static:ro", TOOLS, "sleep", "600");
    expect(exec(cluster, "server", "ls", "/static")).to.equal("");
    at("run", "--rm", "-v", "static:/etc", TOOLS, "true");
    expect(exec(cluster, "server", "cat", "/static/passwd")).to.contain("root:");
  });

  it("keep their owner when a container restarts", () => {
    at("run", "-d", "--name", "worker", "-v", "queue:/queue", TOOLS, "sleep", "600");
    exec(cluster, "worker", "chown", "70", "/queue");
    at("restart", "-t", "0", "worker");
    expect(exec(cluster, "worker", "stat", "-c", "%u", "/queue").trim()).to.equal("70");
  });

  it("are found by the key of a label", () => {
    at("volume", "create", "--label", "tier=data", "labelled");
    expect(at("volume", "ls", "-q", "--filter", "label=tier")).to.equal("labelled");
  });
});
